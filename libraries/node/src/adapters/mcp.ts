import type { IncomingMessage, ServerResponse } from 'node:http';
import { accept, SIGNED } from '../accepted.js';
import type { Client } from '../client.js';
import { aboutToken, claimsOf } from '../protocol.js';
import { refuseOthers } from '../settings.js';
import { stating } from '../statement.js';
import { isTransient, type WriteError } from '../verdict.js';
import { checkRequest, publicMessage, warn, type Watches } from './request.js';
import { watch } from './watch.js';

export interface Options {
  /** As given to `requireBearerAuth`. A refused client finds the authorization server there. */
  resourceMetadataUrl?: string | undefined;
}

/**
 * Returns a middleware for the place behind `requireBearerAuth`. It refuses revoked tokens, and cuts a running stream
 * when its token is revoked or expires. The verifier of the SDK is not the place for this: it cannot answer 503.
 */
export function protect(
  revokd: Watches,
  options: Options = {},
): (request: IncomingMessage, response: ServerResponse, next: (error?: unknown) => void) => void {
  refuseOthers(options, ['resourceMetadataUrl']);
  const { resourceMetadataUrl } = options;

  return (request, response, next) => {
    const token = (request as { auth?: { token?: string } }).auth?.token;
    if (token === undefined) {
      next(new TypeError('revokd: this middleware belongs behind requireBearerAuth'));
      return;
    }
    checkRequest(revokd, request, token).then((verdict) => {
      if (verdict.verdict === 'active') {
        // A response that has closed during the check would never end the watch.
        if (response.closed) return;
        response.once('close', watch(revokd, token, cut.bind(undefined, response)));
        // The verifier may return another token than the one that it was given, such as one for an upstream server.
        accept(request, token, { verified: request.headers.authorization?.split(' ')[1] === token });
        next();
        return;
      }
      const fault = isTransient(verdict) ? 'temporarily_unavailable' : 'server_error';
      const [status, error] = verdict.verdict === 'unknown' ? [503, fault] : [401, 'invalid_token'];
      const metadata = resourceMetadataUrl ? `, resource_metadata="${resourceMetadataUrl}"` : '';
      if (status === 401) response.setHeader('WWW-Authenticate', `Bearer error="${error}"${metadata}`);
      response.writeHead(status, { 'Content-Type': 'application/json' });
      response.end(JSON.stringify({ error, error_description: publicMessage(verdict) }));
    }, next);
  };
}

interface Provider {
  verifyAccessToken?(token: string): Promise<unknown>;
  revokeToken?(client: unknown, request: { token: string }): Promise<void>;
}

const UNVERIFIED =
  '/revoke has failed, because the node cannot verify the token. If it is yours, give the node its key. Or drop ' +
  'protectProvider, verify each token in revokeToken, and call revokd.logout(verified(token))';

/**
 * Changes the provider of `mcpAuthRouter`, so that `/revoke` logs a JWT out. It cannot check a token at `/token`,
 * because only `exchangeRefreshToken` verifies it there, and may spend it.
 *
 * `/revoke` answers 500 for a JWT that the node cannot verify, because it may be a refresh token that stays usable.
 * A node without a key takes the tokens that your `verifyAccessToken` accepts.
 */
export function protectProvider<P extends object>(revokd: Pick<Client, 'logout'>, provider: P): P {
  const own = (provider as Provider).revokeToken?.bind(provider);
  let keyless: boolean | undefined;
  const accepts = async (token: string): Promise<unknown> =>
    SIGNED.test(token) && (provider as Provider).verifyAccessToken?.(token);
  const mayMark = async (token: string): Promise<unknown> => {
    // A node with a key needs no call of the application's verifier, which may be slow.
    keyless ??= await (revokd as Partial<Client>).lacksKey?.(token);
    return keyless && accepts(token);
  };

  (provider as Provider).revokeToken = async (client, request) => {
    const given = request.token;
    // First, because `own` may make the provider forget the token.
    const marked = isJwt(given) && (await mayMark(given).catch(() => false)) ? given : undefined;
    await own?.(client, request); // before the logout, because it may refuse this client
    const { token } = request;
    if (!isJwt(token)) return;

    // A client revokes each of its tokens by itself, so the node must not ask for the refresh token.
    const logout = (): Promise<unknown> => revokd.logout(token, { refreshToken: token });
    await stating(marked, logout).catch(async (error: unknown) => {
      const { status, unverified } = error as WriteError;
      if (unverified) keyless = true; // the node has changed, or could not be asked
      if (unverified && (await accepts(token).catch(() => false))) return stating(token, logout);
      if (status === 400) warn(revokd, '/revoke', UNVERIFIED);
      throw error;
    });
  };
  return provider;
}

/** An opaque token may have two dots as well. */
function isJwt(token: string): boolean {
  return 'text' in aboutToken(token) && claimsOf(token) !== undefined;
}

/** Cuts a response once it is a stream. A plain one may finish: it may be the answer to the logout itself. */
function cut(response: ServerResponse): void {
  if (response.closed || response.writableEnded) return;
  if (response.headersSent) response.destroy();
  else setTimeout(cut, 50, response).unref();
}
