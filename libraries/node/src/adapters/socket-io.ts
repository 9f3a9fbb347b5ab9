import { accept } from '../accepted.js';
import { text } from '../protocol.js';
import { checkRequest, UNAVAILABLE, type Watches, type WithHeaders } from './request.js';

interface Socket {
  readonly handshake: WithHeaders & { readonly auth: Readonly<Record<string, unknown>> };
  readonly recovered?: boolean;
  readonly data: Record<string, unknown>;
  readonly conn: { close(): unknown };
  use(middleware: (event: unknown, next: () => void) => void): unknown;
  once(event: 'disconnect', listener: () => void): unknown;
  disconnect(): unknown;
}

/** A server, or one of its namespaces. */
interface Namespace<S> {
  use(middleware: (socket: S, next: (error?: Error) => void) => void): unknown;
  prependListener(event: 'connection', listener: (socket: S) => void): unknown;
}

/**
 * Refuses connections without an active token, and disconnects a socket when its token is revoked. `verify` throws for
 * a bad token. Its result becomes `socket.data.auth`. The error of a refused client has `data.status`: 401 or 503.
 */
export function protect<S extends Socket>(
  revokd: Watches,
  io: Namespace<S>,
  verify: (token: string) => unknown,
  getToken: (socket: S) => unknown = (socket) => socket.handshake.auth.token,
): void {
  const admit = async (socket: S): Promise<Error | undefined> => {
    let token: string;
    try {
      token = text(getToken(socket));
      socket.data.auth = token && (await verify(token));
      if (!socket.data.auth) return refusal(401, 'the token is not valid');
    } catch {
      return refusal(401, 'the token is not valid');
    }
    const { verdict } = await checkRequest(revokd, socket.handshake, token);
    if (verdict === 'unknown') return refusal(503, UNAVAILABLE);
    if (verdict !== 'active') return refusal(401, `the token is ${verdict}`);
    // `data` outlasts a recovery, and may travel to other servers. So the signature stays out.
    socket.data.revokd = token.slice(0, token.lastIndexOf('.') + 1);
    accept(socket, token);
    return undefined;
  };
  io.use((socket, next) => {
    admit(socket).then(next, next);
  });

  io.prependListener('connection', (socket) => {
    const token = text(socket.data.revokd);
    if (!token) {
      socket.disconnect(); // recovered from before this protection
      return;
    }
    socket.once(
      'disconnect',
      revokd.onRevoked(token, () => socket.disconnect()),
    );
    if (!socket.recovered) return;
    // A recovered connection may have skipped the middleware. Its events wait for the verdict.
    const checked = checkRequest(revokd, socket.handshake, token).then(({ verdict }) => {
      if (verdict === 'unknown')
        socket.conn.close(); // the client tries again
      else if (verdict !== 'active') socket.disconnect();
      return verdict === 'active';
    });
    socket.use((_, next) => {
      void checked.then((active) => {
        if (active) next();
      });
    });
  });
}

function refusal(status: number, message: string): Error {
  return Object.assign(new Error(message), { data: { status } });
}
