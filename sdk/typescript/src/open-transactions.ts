// Finds the uncommitted database changes of a stage or handler, which a rollback would undo after its save.
//
// The clients of the package pg report each statement here, so a transaction is attributed to the stages that have run a
// statement in it, and not to another job or a concurrent stage.
import Module from 'node:module';
import { sharedByCopies } from './copies';
import { current } from './current';

/** PostgreSQL assigns the id when a transaction first changes or locks a row. */
const HAS_WRITTEN = 'SELECT 1 WHERE txid_current_if_assigned() IS NOT NULL';
const WRITING_COMMAND = /^(INSERT|UPDATE|DELETE|MERGE) .*\b[1-9]\d*$/;
const CLIENT_FILE = /[\\/]pg[\\/]lib[\\/]client\.js$/;

interface PgClient {
  readonly connection?: Record<'once' | 'prependListener', (event: string, listener: (message: never) => unknown) => unknown>;
  readonly readyForQuery?: boolean;
  query(this: PgClient, ...args: unknown[]): Promise<{ rows: unknown[] }>;
}

/** A stage, or the code of a handler outside its stages. It has the sessions in whose current transaction it has taken part. */
export type User = Set<Session>;

/** Follows the transactions of one client. */
class Session {
  /** This is the status of the last message ReadyForQuery, or undefined before the first one. */
  private status: string | undefined;
  private hasWritten = false;
  private readonly users = new Set<User>();

  constructor(private readonly client: PgClient) {
    // These listeners precede those of the client, which can start the next statement.
    client.connection?.prependListener('readyForQuery', ({ status }: { status: string }) => this.update(status));
    client.connection?.prependListener('commandComplete', ({ text }: { text: string }) => (this.hasWritten ||= WRITING_COMMAND.test(text)));
    client.connection?.once('end', () => this.update('I'));
  }

  add(user: User): void {
    this.users.add(user);
    user.add(this);
  }

  /** Returns true if the transaction has changes. A busy client cannot be asked, because its statement may be a stream that waits for the caller. */
  hasChanges(user: User): boolean | Promise<boolean> {
    if (this.status !== 'T' || this.hasWritten || !this.client.readyForQuery) return this.status === 'E' || (this.status === 'T' && this.hasWritten);
    return this.client.query(HAS_WRITTEN).then(({ rows }) => rows.length > 0 && this.users.has(user), () => true);
  }

  private update(status: string): void {
    this.status = status;
    if (status !== 'I') return;
    this.hasWritten = false;
    for (const user of this.users) user.delete(this);
    this.users.clear();
  }
}

const state = sharedByCopies('transactions', () => ({
  prototypes: new WeakSet<object>(),
  sessions: new WeakMap<PgClient, Session>(),
  /** These are the users of the handlers, by their context. */
  handlers: new WeakMap<object, User>(),
  hasSearched: false,
}));

/** Returns the users for which the calling code runs its statements. The innermost is the last. */
function callers(): readonly User[] {
  const store = current.getStore();
  const handler = store && state.handlers.get(store.context);
  return handler ? ((store.stages as User[] | undefined) ?? [handler]) : [];
}

function wrap(prototype: PgClient): void {
  const { query } = prototype; // eslint-disable-line @typescript-eslint/unbound-method -- It is called with its receiver.
  state.prototypes.add(prototype);
  prototype.query = function (...args) {
    for (const user of callers()) {
      const session = state.sessions.get(this) ?? new Session(this);
      state.sessions.set(this, session);
      session.add(user);
    }
    return query.apply(this, args);
  };
}

/** @internal Wraps each copy of pg that has been loaded. It is a CommonJS package, so the cache of `require` has it even after an import. */
export function watchDrivers(): void {
  // This is require.cache, which a bundler would replace.
  const cache = (Module as { _cache?: NodeJS.Dict<{ exports: unknown }> })._cache ?? {};
  state.hasSearched = true;
  for (const file in cache) {
    const prototype = file.endsWith('client.js') && CLIENT_FILE.test(file) && (cache[file]?.exports as { prototype?: PgClient } | undefined)?.prototype;
    if (prototype && !state.prototypes.has(prototype)) wrap(prototype);
  }
}

/** @internal Starts to record the statements of a handler. Only its stages and saves pay for finding a driver that is loaded late. */
export function watchHandler(context: object): void {
  if (!state.hasSearched) watchDrivers();
  state.handlers.set(context, new Set());
}

/** @internal Checks a user, by default that of the calling code. The result is a promise only if PostgreSQL must be asked. */
export function hasUncommittedChanges(user = callers().at(-1)): boolean | Promise<boolean> {
  const results = user ? Array.from(user, (session) => session.hasChanges(user)) : [];
  if (results.includes(true)) return true;
  return results.some(Boolean) && Promise.all(results.map((result) => Promise.resolve(result))).then((all) => all.includes(true));
}
