// How the double reads a token, and compares its claims with those of a revocation.

import { aboutToken, isObject, readObject } from '../protocol.js';
import { NotImitatedError, Refused } from './refusals.js';

const XML = 'http://schemas.xmlsoap.org/ws/2005/05/identity/claims/';

/** If a token lacks one of these four claims, the first of the others counts in its place. */
const FALLBACKS = new Map(
  Object.entries({
    sub: `user_id userId uid _id id /user/id /user/_id nameid ${XML}nameidentifier username unique_name ${XML}name email
      userID UserId UserID userid /data/user/id /https:~1~1hasura.io~1jwt~1claims/x-hasura-user-id user_name userName
      Username`,
    sid: 'session_id session_state origin_jti sessionId sessionID SessionId sessionid sessionHandle',
    client_id: 'azp appid cid clientId clientID ClientId',
    tenant_id: `tid org_id /o/id /firebase/tenant urn:zitadel:iam:user:resourceowner:id tenantId tenantID TenantId
      tenantid tId http://schemas.microsoft.com/identity/claims/tenantid tenant orgId orgID OrgID orgid org_code
      organization_id organizationId`,
  }).map(([name, others]) => [name, others.split(/\s+/)]),
);

export const UUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i;

/** Claims and their values. Numbers are strings here, because a node takes 7 and "7" for one id. */
export type Match = Readonly<Record<string, string>>;

export class Token {
  /** In milliseconds. */
  readonly iat: number | undefined;
  readonly exp: number | undefined;

  /** `signed` is the token without its signature, if the caller has sent it. */
  constructor(
    readonly claims: Readonly<Record<string, unknown>>,
    readonly signed?: string,
  ) {
    if ('act' in claims) throw new NotImitatedError('the claim act');
    if ('orig_iat' in claims && !('iat' in claims)) throw new NotImitatedError('the claim orig_iat');
    this.iat = timeOf(claims, 'iat');
    this.exp = timeOf(claims, 'exp');
  }

  static ofSigned(signed: string): Token {
    const claims = decode(signed.split('.')[1] ?? '');
    if (!claims || !decode(signed.split('.')[0] ?? '')) throw new Refused('malformed', 'token: want a JWT');
    return new Token(claims, signed);
  }

  static ofText(text: unknown): Token {
    if (text instanceof Refused) throw text; // see withoutKey
    const question = aboutToken(text);
    if ('text' in question) return Token.ofSigned(question.text);
    if (typeof text === 'string' && /eyJ[\w-]+\.eyJ/.test(text)) throw new NotImitatedError('a JWT inside other text');
    throw new Refused(text ? 'malformed' : 'missing', 'token: want a JWT');
  }

  /** Returns the id in a claim, which may be a JSON pointer. */
  id(name: string): string | undefined {
    const found = [name, ...(FALLBACKS.get(name) ?? [])]
      .map((claim) => ({ claim, value: this.lookUp(claim) }))
      .filter(({ value }) => value !== undefined && value !== null && value !== '');
    if (!found[0]) return name === 'iss' ? '' : undefined;
    const { claim, value } = found[0];
    if (typeof value === 'string' || Number.isSafeInteger(value)) return String(value);
    throw new NotImitatedError(`a claim ${claim} that is neither a string nor a safe integer`);
  }

  /** Returns the match for the first of these claims that has an id. */
  by(...names: string[]): Match | undefined {
    for (const name of names) {
      const id = this.id(name);
      if (id !== undefined) return { [name]: id };
    }
    return undefined;
  }

  fits(match: Match): boolean {
    return Object.entries(match).every(([name, id]) => sameId(name, id, this.id(name)));
  }

  private lookUp(name: string): unknown {
    const path = name.startsWith('/') ? name.slice(1).split('/').map(unescape) : [name];
    let at: unknown = this.claims;
    for (const step of path) at = isObject(at) && Object.hasOwn(at, step) ? at[step] : undefined;
    return at;
  }
}

export function isSessionFallback(name: string): boolean {
  return FALLBACKS.get('sid')?.includes(name) ?? false;
}

/** Returns an id of a request. A real node cleans up quotes, blanks and floats first. */
export function writtenId(name: string, id: unknown): string {
  if (id === '' && name !== 'iss') throw new Refused('missing', `${name}: must not be empty`);
  if (typeof id !== 'string') throw new NotImitatedError(`an id for ${name} that is no string`);
  if (/^[\s'"=]|[\s'",;>]$|^mailto:|^%!|^-?\d+\.\d+(e[+-]?\d+)?$|^\d+e\+\d+$|\p{C}/iu.test(id)) {
    throw new NotImitatedError(`how a node cleans up this id for ${name}`);
  }
  return id;
}

function sameId(name: string, a: string, b: string | undefined): boolean {
  if (b === undefined) return false;
  if (a.normalize() === b.normalize()) return true;
  const sameUuid = UUID.test(a) && a.toLowerCase() === b.toLowerCase();
  if (sameUuid && ['sub', 'client_id', 'tenant_id'].includes(name)) return true;
  const float = /^(?:%!s\(float64=)?(-?\d+\.\d+(?:e[+-]?\d+)?)\)?$/i.exec(b)?.[1];
  if (sameUuid || Number(float) === Number(a)) throw new NotImitatedError(`other spellings of an id in ${name}`);
  return false;
}

function timeOf(claims: Readonly<Record<string, unknown>>, name: string): number | undefined {
  const seconds = claims[name];
  if (seconds === undefined) return undefined;
  if (typeof seconds === 'number' && seconds > 0 && seconds < 1e11) return Math.floor(seconds * 1000);
  throw new NotImitatedError(`a claim ${name} that is no number of seconds`);
}

function decode(part: string): Record<string, unknown> | undefined {
  try {
    const bytes = atob(part.replaceAll('-', '+').replaceAll('_', '/'));
    return readObject(new TextDecoder().decode(Uint8Array.from(bytes, (c) => c.charCodeAt(0))));
  } catch {
    return undefined;
  }
}

function unescape(step: string): string {
  return step.replaceAll('~1', '/').replaceAll('~0', '~');
}
