import { accept } from '../accepted.js';
import { isObject, text } from '../protocol.js';
import { expiryOf } from '../verified.js';
import { checkRequest, needFunction, publicMessage, type Watches, type WithHeaders } from './request.js';
import { watch } from './watch.js';

interface Socket {
  readonly handshake: WithHeaders & { readonly auth: Readonly<Record<string, unknown>> };
  readonly id: string;
  readonly connected: boolean;
  readonly recovered?: boolean;
  readonly data: Record<string, unknown>;
  readonly conn: { close(): unknown };
  use(middleware: (event: unknown, next: () => void) => void): unknown;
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
 * If your verifier accepts a token after its `exp`, the adapter checks it once a second instead. With connection state
 * recovery, socket.io replays missed packets before any check. If it has recovered a connection without middleware,
 * pass the token to a logout instead of the socket.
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

  io.prependListener('connection', (socket) => {
    const token = admitted.get(socket) ?? takeOver(socket);
    // Recovered from before this protection, or after `exp`, about which only the skipped verifier can decide.
    if (!token || (!admitted.has(socket) && expiryOf(token) <= Date.now())) {
      socket.disconnect();
      return;
    }
    socket.once('disconnecting', handOver.bind(undefined, socket, token));
    const unwatch = watch(revokd, token, () => socket.disconnect());
    socket.once('disconnect', unwatch);
    if (admitted.has(socket)) return;
    // This connection was recovered, and has skipped the middleware. Its events wait for the verdict.
    const checked = checkRequest(revokd, socket.handshake, token).then(({ verdict }) => {
      if (verdict === 'unknown') socket.conn.close(); // the client tries again
      else if (verdict !== 'active') socket.disconnect();
      return verdict === 'active' && socket.connected;
    });
    socket.use((_, next) => {
      void checked.then((active) => {
        if (active) next();
      });
    });
  });
}

/**
 * Only `data` outlasts a recovery, and socket.io saves it right after `disconnecting`. It may travel to other servers,
 * so the signature stays out. The id is there because an application may give several sockets the same object.
 */
function handOver({ id, data }: Socket, token: string): void {
  if (isObject(data)) Reflect.set(data, 'revokd', { id, token: token.slice(0, token.lastIndexOf('.') + 1) });
}

function takeOver({ id, data, recovered }: Socket): string {
  const saved = recovered && isObject(data) && data.revokd;
  return isObject(saved) && saved.id === id ? text(saved.token) : '';
}

function refusal(status: number, message: string): Error {
  return Object.assign(new Error(message), { data: { status } });
}
