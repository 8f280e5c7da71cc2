// Reads the state of processes from /proc. Only Linux has it; on other systems, the functions find nothing.
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';

/** The numbers of the system calls read, readv, recvfrom and recvmsg. */
const READ_CALLS: Partial<Record<string, number[]>> = { x64: [0, 19, 45, 47], arm64: [63, 65, 207, 212] };
const TCP_LISTEN = '0A';

/** Returns the result of `read`, or `fallback` if the process has exited or belongs to another user. */
function orElse<T>(fallback: T, read: () => T): T {
  try {
    return process.platform === 'linux' ? read() : fallback;
  } catch {
    return fallback;
  }
}

const text = (path: string): string => orElse('', () => readFileSync(`/proc/${path}`, 'latin1'));
const names = (path: string): string[] => orElse([], () => readdirSync(`/proc/${path}`));
const fileOf = (pid: number, fd: number): string => orElse('', () => readlinkSync(`/proc/${pid}/fd/${fd}`));
export const allProcesses = (): number[] => names('').map(Number).filter(Number.isInteger);

/** Returns the ids of the process's parent and session. */
function relativesOf(pid: number): { parent: number; session: number } {
  const stat = text(`${pid}/stat`);
  const [, , parent, , session] = stat.slice(stat.lastIndexOf(')')).split(' ');
  return { parent: Number(parent), session: Number(session) };
}

/** Returns the children of each of the processes and of each of their descendants. */
export function familyOf(pids: readonly number[]): Map<number, number[]> {
  const family = new Map<number, number[]>(pids.map((pid) => [pid, []]));
  const parents = (pids.length > 0 ? allProcesses() : []).map((pid) => [pid, relativesOf(pid).parent] as const);
  for (const [member, children] of family) {
    for (const [pid, parent] of parents) if (parent === member) children.push(pid);
    for (const pid of children) family.set(pid, []);
  }
  return family;
}

/** Returns the value that an environment variable had when the process started. */
export function variableOf(pid: number, name: string): string | undefined {
  return text(`${pid}/environ`).split('\0').find((pair) => pair.startsWith(`${name}=`))?.slice(name.length + 1);
}

/** Returns the processes in the session of `leader` that are no longer its descendants. */
export function orphansOf(leader: number): number[] {
  const members = allProcesses().filter((pid) => pid !== leader && relativesOf(pid).session === leader);
  const family = familyOf(members.length > 0 ? [leader] : []);
  return members.filter((pid) => !family.has(pid));
}

/** Returns true if the process is blocked reading its standard input, or if it is a wrapper of such a process. */
export function waitsForInput(root: number): boolean {
  const input = fileOf(root, 0);
  return [...familyOf([root])].every(([pid, children]) => {
    const [call = NaN, fd = NaN] = text(`${pid}/syscall`).split(' ').map(Number);
    return children.length > 0 || (input !== '' && fileOf(pid, fd) === input && READ_CALLS[process.arch]?.includes(call));
  });
}

/** Returns true if this process has a TCP connection to a port on which `root` or one of its descendants listens. */
export function isConnectedTo(root: number): boolean {
  const sockets = `${text('net/tcp')}${text('net/tcp6')}`.split('\n').map((line) => {
    const [, local = '', remote = '', state, , , , , , inode = ''] = line.trim().split(/\s+/);
    return { port: local.slice(-4), peerPort: remote.slice(-4), state, file: `socket:[${inode}]` };
  });
  const socketsOf = (pids: number[]): typeof sockets => {
    const files = new Set(pids.flatMap((pid) => names(`${pid}/fd`).map((fd) => fileOf(pid, Number(fd)))));
    return sockets.filter(({ file }) => files.has(file));
  };
  const listeners = socketsOf([...familyOf([root]).keys()]).filter(({ state }) => state === TCP_LISTEN);
  return socketsOf([process.pid]).some(({ peerPort }) => listeners.some(({ port }) => port === peerPort));
}
