import { accept } from '../accepted.js';
import { isObject, text } from '../protocol.js';
import { expiryOf } from '../verified.js';
import { checkRequest, needFunction, publicMessage, type Watches, type WithHeaders } from './request.js';
import { watch } from './watch.js';

/** What connection state recovery saves of a socket. */
type Session = { readonly sid: string; readonly data: unknown } | null;

/** The adapter of a namespace, in the sense of socket.io. */
interface Store {
  restoreSession?(...args: never[]): Promise<Session>;
}

interface Socket {
  readonly handshake: WithHeaders & { readonly auth: Readonly<Record<string, unknown>> };
  readonly id: string;
  readonly nsp: { readonly adapter: Store };
  readonly data: Record<string, unknown>;
  readonly conn: { close(): unknown };
  once(event: 'disconnecting' | 'disconnect', listener: () => void): unknown;
  disconnect(): unknown;
}

/** A server, or one of its namespaces. */
interface Namespace<S> {
  use(middleware: (socket: S, next: (error?: Error) => void) => void): unknown;
  prependListener(event: 'connection', listener: (socket: S) => void): unknown;
}

/**
 * Refuses connections without an active token, and disconnects a socket when its token is revoked or expires.
 * `verify` must check the signature, because a logout by the socket states that it has, and throws for a bad token. Its
 * result becomes `socket.data.auth`. The error of a refused client has `data.status`: 401 or 503.
 *
 * If your verifier accepts a token after its `exp`, the adapter checks it once a second instead. Connection state
 * recovery restores a session only if its token is still active. If it has skipped the middleware, pass the token to a
 * logout instead of the socket.
 */
export function protect<S extends Socket>(
  revokd: Watches,
  io: Namespace<S>,
  verify: (token: string) => unknown,
  getToken: (socket: S) => unknown = (socket) => socket.handshake.auth.token,
): void {
  needFunction('verify', verify);
  // Not in `socket.data`, which applications replace, fill with what a client sends, and broadcast.
  const admitted = new WeakMap<S, string>();

  const authenticate = async (socket: S): Promise<string> => {
    const token = text(getToken(socket));
    socket.data.auth = token && (await verify(token));
    return socket.data.auth ? token : '';
  };
  const admit = async (socket: S): Promise<Error | undefined> => {
    const token = await authenticate(socket).catch(() => '');
    if (!token) return refusal(401, 'the token is not valid');
    const verdict = await checkRequest(revokd, socket.handshake, token);
    if (verdict.verdict !== 'active') return refusal(verdict.verdict === 'unknown' ? 503 : 401, publicMessage(verdict));
    admitted.set(socket, token);
    accept(socket, token, { verified: true });
    return undefined;
  };
  io.use((socket, next) => {
    admit(socket).then(next, next);
  });

  // socket.io replays the missed packets before any middleware. Without a session it makes a new socket instead.
  const guarded = new WeakSet<Store>();
  const guard = (store: Store): void => {
    const restore = store.restoreSession?.bind(store);
    if (!restore || guarded.has(store)) return;
    guarded.add(store);
    store.restoreSession = async (...args) => {
      const session = await restore(...args);
      const token = session && takeOver(session.sid, session.data);
      if (!token || (await checkRequest(revokd, undefined, token)).verdict !== 'active') return null;
      // Again, for the packets that were sent during the check. Some stores give a session out only once.
      return (await restore(...args)) ?? session;
    };
  };
  const { sockets, adapter } = io as { sockets?: { adapter?: Store }; adapter?: Store };
  guard(sockets?.adapter ?? adapter ?? {});

  io.prependListener('connection', (socket) => {
    // A dynamic namespace has a store of its own, and an application may have replaced the store.
    const checked = admitted.has(socket) || guarded.has(socket.nsp.adapter);
    guard(socket.nsp.adapter);
    const token = admitted.get(socket) ?? takeOver(socket.id, socket.data);
    // After `exp`, only the verifier that a recovery has skipped could decide.
    if (!token || (!admitted.has(socket) && expiryOf(token) <= Date.now())) {
      socket.disconnect();
      return;
    }
    socket.once('disconnecting', handOver.bind(undefined, socket, token));
    socket.once('disconnect', watch(revokd, token, socket.disconnect.bind(socket)));
    if (!checked) socket.conn.close(); // the client tries again
  });
}

/**
 * Only `data` outlasts a recovery, and socket.io saves it right after `disconnecting`. It may travel to other servers,
 * so the signature stays out. The id is there because an application may give several sockets the same object.
 */
function handOver({ id, data }: Socket, token: string): void {
  if (isObject(data)) Reflect.set(data, 'revokd', { id, token: token.slice(0, token.lastIndexOf('.') + 1) });
}

function takeOver(id: string, data: unknown): string {
  const saved = isObject(data) && data.revokd;
  return isObject(saved) && saved.id === id ? text(saved.token) : '';
}

function refusal(status: number, message: string): Error {
  return Object.assign(new Error(message), { data: { status } });
}
