// Reads from /proc whether a process waits for requests. On other systems, the functions return false.
import { readlinkSync } from 'node:fs';
import { familyOf, names, orElse, text } from '../proc';

/** The numbers of the system calls read, readv, recvfrom and recvmsg. */
const READ_CALLS: Partial<Record<string, number[]>> = { x64: [0, 19, 45, 47], arm64: [63, 65, 207, 212] };
const TCP_LISTEN = '0A';

const fileOf = (pid: number, fd: number): string => orElse('', () => readlinkSync(`/proc/${pid}/fd/${fd}`));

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
