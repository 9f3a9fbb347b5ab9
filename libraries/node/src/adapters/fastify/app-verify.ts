// Puts the check into `app.jwt.verify`. That is synchronous, so without a cached verdict the reply waits in its place.

import { AsyncLocalStorage } from 'node:async_hooks';
import type { OutgoingHttpHeaders } from 'node:http';
import type { Accepts } from '../../accepted.js';
import type { Client } from '../../client.js';
import { usage } from '../../usage.js';
import { messageOf, unknown, type Verdict } from '../../verdict.js';
import { answer, checkRequest, type Checks, demandInPublic, unlessExpiryIgnored, warn } from '../request.js';
import { enforce, type Jwt, type Visit, type WholeReply } from './visit.js';

/** A token whose claims the application has got before its verdict. */
interface Unchecked {
  readonly token: string;
  readonly claims: unknown;
  readonly verdict: Promise<Verdict>;
  /** The application has asked about the token itself. */
  asked?: boolean;
}

/** `app.jwt.verify` gets no request. */
export const current = new AsyncLocalStorage<Visit>();

const held = new WeakMap<object, Set<Unchecked>>();
const verifiers = new WeakMap<Jwt, Accepts>();

/** Returns the verifier as it was before the check was put into it. */
export function verifierOf(jwt: Jwt | undefined): Accepts | undefined {
  return jwt && verifiers.get(jwt);
}

/** @fastify/jwt does not tell whose a renamed verifier is, so a namespace counts only if it accepts both tokens. */
export function verifierBeside(token: string, jwts: ReadonlyMap<string, Jwt> | undefined): Accepts {
  return async (other) => {
    const both = [...(jwts?.values() ?? [])].map(verifierOf).map(async (is) => (await is?.(token)) && is?.(other));
    return (await Promise.allSettled(both)).some((one) => one.status === 'fulfilled' && one.value);
  };
}

export function protectJwt(revokd: Checks, jwt: Jwt): void {
  if (verifiers.has(jwt)) return;
  const { verify } = jwt;
  // In @fastify/jwt 8 the options of a call replace those of the plugin. Later versions ignore an undefined maxAge.
  const maxAge = jwt.options.verify?.maxAge ? 2 ** 32 : undefined;
  const lenient = { ...jwt.options.verify, ignoreExpiration: true, maxAge };
  verifiers.set(jwt, async (token) => hasStaticKey(verify) && !!(await verify(token, lenient)));
  jwt.verify = (raw, ...rest) => {
    const token = String(raw);
    const visit = current.getStore() ?? { revokd, request: { headers: {} } };
    const callback = rest.find((one) => typeof one === 'function') as ((...args: unknown[]) => void) | undefined;
    const claims = verify(raw, rest[0] === callback ? undefined : rest[0]);
    const admitLater = async (): Promise<unknown> => {
      await enforce(visit, await checkRequest(visit.revokd, visit.request, token));
      return claims;
    };
    // With a key function the verifier is asynchronous anyway.
    const result = claims instanceof Promise ? claims.then(admitLater) : admit(visit, token, claims);
    if (!callback) return result;
    if (result instanceof Promise) result.then(callback.bind(undefined, null), callback);
    else callback(null, result);
    return undefined;
  };
}

/**
 * A function for the key is the application's, and may wait or have side effects. @fastify/jwt hides it, but with one
 * its verifier rejects a text that is no token, instead of throwing, and does not call the function.
 */
function hasStaticKey(verify: Jwt['verify']): boolean {
  try {
    Promise.resolve(verify('no token')).catch(() => undefined);
    return false;
  } catch {
    return true;
  }
}

function admit({ revokd, request, reply }: Visit, token: string, claims: unknown): unknown {
  usage.checks = true;
  const options = { after: request.headers['revokd-after'] };
  const judged = (revokd as Partial<Client>).judgeToken?.(token, options) ?? revokd.check(token, options);
  if (!(judged instanceof Promise)) {
    demandInPublic(judged);
    return claims;
  }
  const verdict = judged.then(
    (found) => unlessExpiryIgnored(revokd, found, token),
    (error: unknown) => unknown('verdict', messageOf(error)),
  );
  const expected = (revokd as Partial<Client>).judgeInOutage?.(token);
  const failing = expected && expected.verdict !== 'active';
  const unchecked: Unchecked = { token, claims, verdict: failing ? Promise.resolve(expected) : verdict };
  if (reply && !(reply as WholeReply).sent) (held.get(reply) ?? hold(reply as WholeReply)).add(unchecked);
  // A handler that ran on could spend a refresh token, whose successor the 503 would drop.
  if (failing) demandInPublic(expected);
  void verdict.then((found) => {
    if (found.verdict === 'active' || unchecked.asked) return;
    const what = `jwt.verify cannot wait for a node, and has returned the claims of a token that is ${found.verdict}`;
    warn(revokd, 'jwt.verify', `${what}: await revokd.allow(token) before you act on them`);
  });
  return claims;
}

function noteAsk(subject: unknown): void {
  const reply = current.getStore()?.reply;
  const waiting = reply && held.get(reply);
  for (const one of waiting ?? []) if (subject === one.token || subject === one.claims) one.asked = true;
}

/** Makes `send` wait for the verdicts in the returned set. A running application takes no new `onSend` hook. */
function hold(reply: WholeReply): Set<Unchecked> {
  const waiting = new Set<Unchecked>();
  const headers = structuredClone(reply.getHeaders());
  const send = reply.send.bind(reply);
  const finish = async (payload: unknown): Promise<void> => {
    const refusals = await Promise.all([...waiting].map((one) => overruling(one, reply.raw.statusCode)));
    const refused = refusals.find(Boolean);
    waiting.clear();
    Reflect.deleteProperty(reply, 'sent');
    if (refused) replace(reply, headers, refused);
    else send(payload);
  };
  reply.send = (payload) => {
    if (waiting.size === 0 || reply.sent) return send(payload);
    // Fastify goes on to the next hook or the handler unless the reply counts as sent.
    Object.defineProperty(reply, 'sent', { value: true, configurable: true });
    finish(payload).catch(send);
    return reply;
  };
  held.set(reply, waiting);
  usage.onAsk = noteAsk;
  return waiting;
}

/** An application that has asked decides what to answer, but a 401 in an outage would log its user out. */
async function overruling({ verdict, asked }: Unchecked, status: number): Promise<Verdict | undefined> {
  if (asked && status !== 401) return undefined;
  const found = await verdict;
  return (asked ? found.verdict === 'unknown' : found.verdict !== 'active') ? found : undefined;
}

/** Skips later headers and the `onSend` hooks, which may carry a cookie with a new token. */
function replace(reply: WholeReply, earlier: OutgoingHttpHeaders, verdict: Verdict): void {
  const { raw } = reply;
  reply.hijack();
  if (raw.headersSent) {
    raw.destroy();
    return;
  }
  for (const name of raw.getHeaderNames()) raw.removeHeader(name);
  for (const [name, value] of Object.entries(earlier)) if (value) raw.setHeader(name, value);
  answer(raw, verdict);
}
