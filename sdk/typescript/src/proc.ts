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
const allProcesses = (): number[] => names('').map(Number).filter(Number.isInteger);

/** Returns the children of each of the processes and of each of their descendants. */
export function familyOf(pids: readonly number[]): Map<number, number[]> {
  const family = new Map<number, number[]>(pids.map((pid) => [pid, []]));
  const parents = (pids.length > 0 ? allProcesses() : []).map((pid) => {
    const stat = text(`${pid}/stat`);
    return [pid, Number(stat.slice(stat.lastIndexOf(')')).split(' ')[2])] as const;
  });
  for (const [member, children] of family) {
    for (const [pid, parent] of parents) if (parent === member) children.push(pid);
    for (const pid of children) family.set(pid, []);
  }
  return family;
}

/** Returns the processes that started with an environment variable whose text, NAME=VALUE, has one of the prefixes. */
export function withVariable(prefixes: readonly string[]): number[] {
  return (prefixes.length > 0 ? allProcesses() : []).filter((pid) => {
    const environment = `\0${text(`${pid}/environ`)}`;
    return prefixes.some((prefix) => environment.includes(`\0${prefix}`));
  });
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
