"""The Python worker of test_python_processes.py. Its handlers append their events to the file `ledger`.

LOOP=uvloop selects the event loop, and SYSTEM imitates a system without /proc. With REPLACE, it replaces a
function of the standard library.
"""
import asyncio
import atexit
import concurrent.futures.process
import concurrent.futures.thread
import contextlib
import contextvars
import fcntl
import functools
import gzip
import io
import logging
import logging.handlers
import multiprocessing.process  # noqa: F401
import os
import pathlib
import signal
import subprocess
import sys
import threading
import time

FOREVER_S = 3600


def standard_functions():
    """Returns the functions and methods of the imported modules of the standard library, by name."""
    found = {}
    for name, module in list(sys.modules.items()):
        if name.partition(".")[0] in sys.stdlib_module_names:
            for key, value in list(vars(module).items()):
                members = vars(value).items() if isinstance(value, type) else ()
                found.update({f"{name}.{key}": value, **{f"{name}.{key}.{part}": item for part, item in members}})
    return {name: value for name, value in found.items() if callable(value) and "._" not in name.replace(".__", "")}


def hide_proc(event, arguments):
    if event in ("open", "os.listdir", "os.scandir") and str(arguments[0]).startswith("/proc"):
        raise FileNotFoundError(arguments[0])


ORIGINALS = standard_functions()
if "SYSTEM" in os.environ:
    sys.platform = os.environ["SYSTEM"]
    sys.addaudithook(hide_proc)
if "REPLACE" in os.environ:
    os.system = functools.partial(os.system)
if os.environ.get("LOOP") == "uvloop":
    import uvloop
    asyncio.set_event_loop_policy(uvloop.EventLoopPolicy())

from chronos_tasks import App, Snooze, Stopped, context  # noqa: E402

app = App(namespaced=False)
held: list[object] = []
cache = {}
tenant = contextvars.ContextVar("tenant", default="none")


def note(word, detail):
    with open("ledger", "a", encoding="ascii") as ledger:
        ledger.write(f"{word} {detail}\n")


def is_running(pid):
    """Returns False also for a process that has received SIGKILL, because it runs no more code."""
    with contextlib.suppress(OSError):
        status = dict(line.split(":\t", 1) for line in pathlib.Path(f"/proc/{pid}/status").read_text().splitlines())
        return status["State"][0] not in "ZX" and not int(status["ShdPnd"], 16) >> (signal.SIGKILL - 1) & 1
    return False


@app.on_process_start
def count_processes():
    """Counts the worker's processes that have called their start hooks. test_spares.py counts the others."""
    if "SYSTEM" not in os.environ:
        note("process", os.getpid())
        parent, lines = os.getppid(), pathlib.Path("ledger").read_text(encoding="ascii").splitlines()
        children = pathlib.Path(f"/proc/{parent}/task/{parent}/children").read_text().split()
        note("processes", sum(f"process {pid}" in lines for pid in children))


@app.on_process_start
async def open_pool():
    cache["pool"] = asyncio.create_task(asyncio.Event().wait())
    note("pool", os.getpid())


@app.on_process_exit
def flush():
    while os.path.exists("slow-exit"):
        time.sleep(0.02)
    note("exit", os.getpid())


async def until(name):
    while not os.path.exists(name):
        await asyncio.sleep(0.02)


@app.task
async def hold(gate="gate"):
    note("waiting", context().job_id)
    await until(gate)
    return os.getpid()


@app.task
async def process_async():
    return [os.getpid(), id(asyncio.get_running_loop()), cache["pool"].done()]


@app.task
def process():
    return os.getpid()


async def fail_soon(error):
    await asyncio.sleep(0.01)
    raise error


async def note_later(job_id):
    await until("gate")
    note("sibling", job_id)


@app.task
async def fail(way):
    if way == "group":
        async with asyncio.TaskGroup() as group:
            group.create_task(fail_soon(ConnectionError("the quota is exhausted")))
            group.create_task(asyncio.sleep(FOREVER_S))
    error = {"gather": ConnectionError("status 503"), "exit": SystemExit(3), "memory": MemoryError()}[way]
    await asyncio.gather(fail_soon(error), note_later(context().job_id))


@app.task
async def await_common(is_shielded):
    common = cache.setdefault(is_shielded, asyncio.ensure_future(until("gate")))
    note("waiting", context().job_id)
    await (asyncio.shield(common) if is_shielded else common)


@app.task
async def ignore_stop():
    note("waiting", context().job_id)
    while True:
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(FOREVER_S)


@app.task
async def block_loop():
    tenant.set("blocker")
    note("waiting", context().job_id)
    while not os.path.exists("gate"):
        time.sleep(0.02)


@app.task
async def read_tenant():
    return tenant.get()


@app.task
async def crash():
    await until("crash")
    os.kill(os.getpid(), signal.SIGKILL)


def start_leftovers():
    """Starts a thread and programs. In a retry, it returns the processes of the first attempt that still run."""
    path = pathlib.Path(f"{context().job_id}.pids")
    if path.exists():
        return [pid for pid in path.read_text().split() if is_running(pid)]
    threading.Thread(target=time.sleep, args=(FOREVER_S,), daemon=True).start()
    programs = [subprocess.Popen(["sleep", str(FOREVER_S)], start_new_session=detached) for detached in (False, True)]
    held.extend(programs)
    orphan = subprocess.check_output(f"setsid sleep {FOREVER_S} >/dev/null 2>&1 & echo $!", shell=True, text=True)
    path.write_text(f"{os.getpid()} {programs[0].pid} {programs[1].pid} {orphan}")
    note("waiting", context().job_id)
    return None


def end(ending):
    if ending == "crash":
        os.kill(os.getpid(), signal.SIGKILL)
    if ending in ("raise", "snooze"):
        raise Snooze(0) if ending == "snooze" else ConnectionError
    while ending == "ignore":
        with contextlib.suppress(Stopped):
            time.sleep(FOREVER_S)


@app.task
def leave(ending):
    if (survivors := start_leftovers()) is None:
        end(ending)
        time.sleep(FOREVER_S if ending == "hang" else 0)
    return survivors


async def clean_up(job_id):
    try:
        await asyncio.sleep(FOREVER_S)
    finally:
        await asyncio.sleep(0.01)
        note("cleaned", job_id)


@app.task(isolate=True)
async def leave_async(ending):
    if (survivors := start_leftovers()) is None:
        held.append(asyncio.create_task(clean_up(context().job_id)))
        await asyncio.sleep(0)
        end(ending)
        await asyncio.sleep(FOREVER_S if ending == "hang" else 0)
    return survivors


def orphan():
    subprocess.run("true &", shell=True, check=True)
    return os.getpid()


async def orphan_async():
    return orphan()


app.task(orphan)
app.task(orphan_async)
app.task("orphan_isolated", isolate=True)(orphan_async)


@app.task
async def hang_threads():
    await asyncio.gather(*(asyncio.to_thread(time.sleep, FOREVER_S) for _ in range(32)))


@app.task
async def outlast_attempt(limit=None):
    """The thread of the first attempt runs until the file "thread" exists. The second returns whether it is running."""
    def work(job_id):
        with open(f"{job_id}.lock", "w", encoding="ascii") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            note("waiting", job_id)
            while not os.path.exists("thread"):
                time.sleep(0.01)

    if context().attempt == 1:
        try:
            await asyncio.wait_for(asyncio.to_thread(work, context().job_id), limit)
        finally:
            note("left", context().job_id)
    with open(f"{context().job_id}.lock", "w", encoding="ascii") as lock, contextlib.suppress(BlockingIOError):
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return "alone"
    return "overlap"


@app.task
async def await_program(limit=None, in_thread=False):
    """The program of the first attempt runs until the file "program" exists. The second returns whether it runs."""
    path = pathlib.Path(f"{context().job_id}.pid")
    if context().attempt > 1:
        return "overlap" if is_running(path.read_text().strip()) else "alone"
    command = ["sh", "-c", f"echo $$ >{path}; echo waiting {context().job_id} >>ledger; "
               "until [ -e program ]; do sleep 0.05; done"]
    if in_thread:
        await asyncio.to_thread(lambda: subprocess.run(command, check=True))
        return "finished"
    program = await asyncio.create_subprocess_exec(*command)
    try:
        if await asyncio.wait_for(program.wait(), limit):
            raise ChildProcessError
    finally:
        note("left", context().job_id)
    return "finished"


@app.task(on_failure=lambda _, attempt: note("on_failure", attempt.job_id))
def run_program(command, check=True):
    if context().attempt == 1:
        subprocess.run(["sh", "-c", f"echo waiting {context().job_id} >>ledger; {command}"], check=check)
    return context().failures


def endless_program():
    return f"echo waiting {context().job_id} >>ledger; exec sleep 3600"


@app.task
def run_system():
    os.system(endless_program())
    note("continued", context().job_id)


@app.task
async def ignore_exit_code(in_thread):
    if in_thread:
        await asyncio.to_thread(subprocess.run, endless_program(), shell=True, check=False, text=True)
    else:
        await (await asyncio.create_subprocess_shell(endless_program(), stdout=subprocess.PIPE)).communicate()
    note("continued", context().job_id)


@app.task
async def hold_after_program():
    await asyncio.to_thread(subprocess.run, ["true"], check=True, text=True)
    program = await asyncio.create_subprocess_exec("true")
    await program.wait()
    await asyncio.to_thread(wait_at_gate)


def wait_at_gate():
    note("waiting", context().job_id)
    while not os.path.exists("gate"):
        time.sleep(0.02)


@app.task
def fail_at_gate():
    wait_at_gate()
    raise ConnectionError


def defer(name):
    """Leaves work in a thread, an executor, an atexit function and two files. The first two wait for the exit hooks."""
    def deliver(word):
        while str(os.getpid()) not in pathlib.Path("ledger").read_text().partition("exit")[2].split():
            time.sleep(0.02)
        time.sleep(0.1)
        note(word, name)

    threading.Thread(target=deliver, args=("thread",)).start()
    held.append(executor := concurrent.futures.ThreadPoolExecutor(1))
    executor.submit(deliver, "executor")
    atexit.register(note, "atexit", name)
    for file in (open("ledger", "a", encoding="ascii"), gzip.open(f"{name}.gz", "wt")):
        held.append(file)
        file.write(f"file {name}\n")


async def defer_async(name):
    defer(name)


app.task(defer)
app.task(defer_async)
app.task("defer_isolated", isolate=True)(defer_async)


@app.task
def leave_thread():
    threading.Thread(target=time.sleep, args=(FOREVER_S,), name="endless").start()


@app.task
async def use_thread():
    return await asyncio.to_thread(os.getpid)


async def send_receipt(job_id):
    await until("exiting")
    note("receipt", job_id)


@app.task(isolate=True)
async def background(fails):
    cache[fails] = asyncio.create_task(send_receipt(context().job_id))
    if fails:
        logging.getLogger("batched").error("batched record")
        raise ConnectionError


async def await_background(key):
    if key in cache:
        pathlib.Path("exiting").touch()
        await cache[key]


if "BACKGROUND" in os.environ:
    app.on_process_exit(functools.partial(await_background, False))
    app.on_process_exit(functools.partial(await_background, True))
    logging.getLogger("batched").addHandler(logging.handlers.MemoryHandler(
        100, logging.CRITICAL, logging.FileHandler("batched", delay=True)))


@app.task
def grow():
    held.append(b"x" * (100 << 20))
    return os.getpid()


def changes(*objects):
    """Returns the replaced functions."""
    replaced = [name for name, value in standard_functions().items() if ORIGINALS.get(name, value) is not value]
    replaced += [f"{type(item).__name__}.{name}" for item in (*objects, *logging.root.handlers)
                 for name in getattr(item, "__dict__", ()) if callable(getattr(type(item), name, None))]
    return sorted(replaced)


@app.task
def inspect_runtime():
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        pool.submit(os.system, "true").result()
    return changes()


@app.task
async def inspect_runtime_async():
    await (await asyncio.create_subprocess_exec("true")).wait()
    loop = asyncio.get_running_loop()
    return changes(loop) + ["task factory"] * bool(loop.get_task_factory())


class Masking(logging.StreamHandler):
    def emit(self, record):
        record.msg = record.msg.replace("hunter2", "***")
        super().emit(record)


if "MASKING" in os.environ:
    logging.basicConfig(level=logging.INFO, format="%(message)s", handlers=[Masking(io.StringIO())])


@app.task
def write_log():
    logging.info("password hunter2")
    logging.root.handlers[0].addFilter(lambda record: "card" not in record.msg)
    logging.info("card 4111")
    (thread := threading.Thread(target=logging.info, args=("from a thread",))).start()
    thread.join()
    print("printed")


@app.task
async def use_terminal():
    return await (await asyncio.create_subprocess_exec("stty", "-echo")).wait()


@app.task
def debug_sync(number):
    breakpoint()
    return number


@app.task
async def debug_async(number):
    breakpoint()
    return number
