// Finds the uncommitted database changes of a stage or handler, which a rollback would undo after its save.
//
// The clients of the package pg report each statement here, so a transaction is attributed to the stages that have run a
// statement in it, and not to another job or a concurrent stage. Only changes that are certain count: if the server cannot be
// asked, only the statements that the client has seen decide.
import { subscribe } from 'node:diagnostics_channel';
import Module from 'node:module';
import { sharedByCopies } from '../common/copies';
import { current } from '../common/current';

/** PostgreSQL assigns the id when a transaction first changes or locks a row. A row lock takes only RowShareLock on its table, and a change a stronger lock. */
const HAS_WRITTEN = `SELECT 1 WHERE txid_current_if_assigned() IS NOT NULL AND (SELECT bool_and(mode = 'RowShareLock') FROM pg_locks
  WHERE pid = pg_backend_pid() AND locktype IN ('relation', 'object') AND mode <> 'AccessShareLock') IS NOT TRUE`;
/** A server that only speaks the protocol of PostgreSQL, or a restricted role, would fail HAS_WRITTEN and so abort the transaction. */
const CAN_CHECK = `SELECT 1 FROM pg_proc p, pg_class c WHERE proname = 'txid_current_if_assigned' AND relname = 'pg_locks'
  AND has_function_privilege(p.oid, 'EXECUTE') AND has_table_privilege(c.oid, 'SELECT')`;
/** A save waits this long for the commit of a transaction, which may belong to a concurrent branch of the handler. */
const COMMIT_WAIT_MS = 5000;
const WRITING_COMMAND = /^(INSERT|UPDATE|DELETE|MERGE) .*\b[1-9]\d*$/;
const COPY_IN = /\bCOPY\b[^]*\bFROM\s+STDIN\b/i;
const CLIENT_FILE = /[\\/]pg[\\/]lib[\\/]client\.js$/;
const POOL_FILE = /[\\/]pg-pool[\\/]index\.js$/;

interface PgClient {
  readonly connection?: Record<'once' | 'prependListener', (event: string, listener: (message: never) => unknown) => unknown>;
  readonly readyForQuery?: boolean;
  query(this: PgClient, ...args: unknown[]): Promise<{ rows: unknown[] }>;
}

interface PgPool {
  connect(this: PgPool, ...args: unknown[]): unknown;
}

/** A stage, or the code of a handler outside its stages. It has the sessions in whose current transaction it has taken part. */
export type User = Set<Session>;

/** Follows the transactions of one client. */
class Session {
  /** This is the status of the last message ReadyForQuery, or undefined before the first one. */
  private status: string | undefined;
  private hasWritten = false;
  /** This is true from the call of a COPY FROM STDIN until its end. Even outside a transaction, its rows are uncommitted until then. */
  private isCopying = false;
  private readonly users = new Set<User>();
  /** These functions are called when the transaction ends. */
  private readonly waiters = new Set<(isLost: boolean) => void>();

  constructor(private readonly client: PgClient) {
    // These listeners precede those of the client, which can start the next statement.
    client.connection?.prependListener('readyForQuery', ({ status }: { status: string }) => { this.update(status); });
    client.connection?.prependListener('commandComplete', ({ text }: { text: string }) => {
      const endsCopy = this.isCopying && text.startsWith('COPY');
      if (endsCopy) this.isCopying = false;
      this.hasWritten ||= endsCopy || WRITING_COMMAND.test(text);
      if (text !== 'COMMIT' && !(endsCopy && this.status !== 'T')) return;
      this.hasWritten = false; // ReadyForQuery can arrive later.
      for (const waiter of this.waiters) waiter(false);
    });
    client.connection?.prependListener('errorMessage', () => (this.isCopying = false));
    client.connection?.once('end', () => {
      this.isCopying = false;
      this.update('I');
    });
  }

  /** Records a statement of a user. `query` is the first argument of the client's method. */
  add(user: User, query: unknown): void {
    // Only an object that submits itself, such as a stream, can send rows.
    const { submit, text } = Object(query) as { submit?: unknown; text?: unknown };
    this.isCopying ||= typeof submit === 'function' && typeof text === 'string' && COPY_IN.test(text);
    this.users.add(user);
    user.add(this);
  }

  /** Returns true if the transaction has changes. A busy client cannot be asked, because its statement may be a stream that waits for the caller. */
  hasChanges(user: User, awaitsCommit: boolean): boolean | Promise<boolean> {
    const found = (): boolean | Promise<boolean> => !awaitsCommit || this.staysUncommitted();
    if (this.isCopying || (this.hasWritten && (this.status === 'T' || this.status === 'E'))) return found();
    if (this.status !== 'T' || !this.client.readyForQuery) return false;
    return this.askServer().then((hasWritten) => hasWritten && this.users.has(user) && found(), () => false);
  }

  private async askServer(): Promise<boolean> {
    const hasRows = async (statement: string): Promise<boolean> => (await this.client.query(statement)).rows.length > 0;
    return (await hasRows(CAN_CHECK)) && this.client.readyForQuery === true && hasRows(HAS_WRITTEN);
  }

  /** Returns false if the transaction commits within COMMIT_WAIT_MS. */
  private staysUncommitted(): Promise<boolean> {
    return new Promise((resolve) => {
      const waiter = (isLost: boolean): void => {
        clearTimeout(timer);
        this.waiters.delete(waiter);
        resolve(isLost);
      };
      const timer = setTimeout(waiter, COMMIT_WAIT_MS, true);
      this.waiters.add(waiter);
    });
  }

  private update(status: string): void {
    this.status = status;
    if (status !== 'I') return;
    this.hasWritten = false;
    if (this.isCopying) return; // The COPY has waited for the statement that has ended.
    for (const waiter of this.waiters) waiter(true);
    for (const user of this.users) user.delete(this);
    this.users.clear();
  }
}

const state = sharedByCopies('transactions', () => ({
  prototypes: new WeakSet(),
  sessions: new WeakMap<PgClient, Session>(),
  /** These are the users of the handlers, by their context. */
  handlers: new WeakMap<object, User>(),
  hasSearched: false,
}));

/** Returns the users for which the calling code runs its statements. The innermost is the last. */
function callers(): readonly User[] {
  const store = current.getStore();
  if (!store || store.stages) return (store?.stages ?? []) as User[];
  const handler = state.handlers.get(store.context) ?? new Set();
  state.handlers.set(store.context, handler);
  return [handler];
}

/** Makes a callback run for its caller. The driver would run it for the stage that has opened or released the client. */
function bound(argument: unknown): unknown {
  if (typeof argument !== 'function') return argument;
  const store = current.getStore();
  return function (this: unknown, ...args: unknown[]) {
    return current.run(store, () => argument.apply(this, args) as unknown);
  };
}

function wrapPool(prototype: PgPool): void {
  const { connect } = prototype; // eslint-disable-line @typescript-eslint/unbound-method -- It is called with its receiver.
  state.prototypes.add(prototype);
  prototype.connect = function (...args) {
    return connect.apply(this, args.map(bound));
  };
}

function wrapClient(prototype: PgClient): void {
  const { query } = prototype; // eslint-disable-line @typescript-eslint/unbound-method -- It is called with its receiver.
  state.prototypes.add(prototype);
  prototype.query = function (...args) {
    for (const user of callers()) {
      const session = state.sessions.get(this) ?? new Session(this);
      state.sessions.set(this, session);
      session.add(user, args[0]);
    }
    return query.apply(this, args.map(bound));
  };
}

/** This is false if no module has been loaded since the last search for drivers, whose time grows with their number. */
let mayHaveLoaded = true;
let reportsLoads: boolean | undefined;

/** Subscribes to the loads of modules. Returns false if the loader does not report them, like those of Bun and Jest. */
function followLoads(load: (name: string) => unknown): boolean {
  let isReported = false;
  subscribe('tracing:module.require:end', () => (isReported = mayHaveLoaded = true));
  load('node:module');
  return isReported;
}

/** @internal Wraps each copy of pg that has been loaded. It is a CommonJS package, so the cache of `require` has it even after an import. */
export function watchDrivers(): void {
  if (!mayHaveLoaded) return;
  // A bundler would replace require.cache, and webpack also replaces a named import of createRequire(). Every require function has
  // the same cache, so the path does not matter.
  const load = Module.createRequire('/chronos-tasks');
  const cache: NodeJS.Dict<{ exports: unknown }> = load.cache;
  reportsLoads ??= followLoads(load);
  mayHaveLoaded = !reportsLoads;
  state.hasSearched = true;
  for (const file in cache) {
    const wrap = file.endsWith('client.js') ? CLIENT_FILE.test(file) && wrapClient : file.endsWith('index.js') && POOL_FILE.test(file) && wrapPool;
    if (!wrap) continue;
    const prototype = (cache[file]?.exports as { prototype?: PgClient & PgPool } | undefined)?.prototype;
    if (prototype && !state.prototypes.has(prototype)) wrap(prototype);
  }
}

/** @internal Starts to record the statements of handlers. Only their stages and saves pay for finding a driver that is loaded late. */
export function watchHandlers(): void {
  if (!state.hasSearched) watchDrivers();
}

/** @internal Checks a user, by default that of the calling code. The result is a promise only if PostgreSQL must be asked or awaited. */
export function hasUncommittedChanges(awaitsCommit: boolean, user = callers().at(-1)): boolean | Promise<boolean> {
  const results = user ? Array.from(user, (session) => session.hasChanges(user, awaitsCommit)) : [];
  if (results.includes(true)) return true;
  return results.some(Boolean) && Promise.all(results.map((result) => Promise.resolve(result))).then((all) => all.includes(true));
}
