// Auth.js draws a random id for each login whose user has none, and no revocation could name such a user.

import { isObject, text } from '../../protocol.js';
import { RANDOM_UUID, type Token } from './session.js';

export interface SignIn {
  user: { id?: unknown };
  account?: { type?: string; provider: string; providerAccountId: string | number } | null;
  profile?: Token;
}

interface Settings {
  type?: string;
  authorize?: (...args: unknown[]) => unknown;
  options?: Settings;
}

export type Provider = Settings | ((options: object) => Settings);

const NO_ID =
  'revokd: the user needs a stable id: return id from authorize() or profile() of a provider that protect gets, or ' +
  'set token.sub in jwt()';

/** UserIds follows the user object of each login from its provider to its token. */
export class UserIds {
  private readonly named = new WeakSet();
  private readonly drawn = new WeakMap<object, unknown>();

  constructor(private readonly hasDatabase: boolean) {}

  /** Returns a provider whose `authorize` is seen before Auth.js fills the id in. */
  watch(provider: Provider): Provider {
    if (typeof provider === 'function') return (options) => this.watch(provider(options)) as Settings;
    const theirs = provider.options?.authorize ?? provider.authorize;
    if (provider.type !== 'credentials' || !theirs) return provider;
    const { named } = this;
    async function authorize(this: unknown, ...args: unknown[]): Promise<unknown> {
      const user = await theirs?.apply(this, args);
      if (isObject(user) && user.id) named.add(user);
      return user;
    }
    return { ...provider, options: { ...provider.options, authorize } };
  }

  /** Replaces a drawn id with the provider's, or else notes it. */
  settle(params: SignIn): void {
    const { user, account } = params;
    if (account?.type === 'credentials') {
      if (!this.named.has(user) && RANDOM_UUID.test(text(user.id))) this.drawn.set(user, user.id);
    } else if (!this.hasDatabase && hasDrawnId(params)) {
      const id = stableId(params);
      if (id) user.id = id;
      else this.drawn.set(user, user.id);
    }
  }

  /** Returns the `sub` that the application's callbacks have left, and throws unless it is stable. */
  demand(user: object, sub: unknown): string {
    if (!text(sub) || sub === this.drawn.get(user)) throw new TypeError(NO_ID);
    return text(sub);
  }
}

/** next-auth 4 keeps the provider's id. */
function hasDrawnId({ user, account }: SignIn): boolean {
  const oauth = account?.type === 'oauth' || account?.type === 'oidc';
  return oauth && String(user.id) !== String(account.providerAccountId);
}

/** Returns `provider:id`, because two providers may give different people the same id. */
function stableId({ account, profile }: SignIn): string | undefined {
  if (!account) return undefined;
  const given = String(account.providerAccountId);
  // Auth.js draws this id too if `profile()` returns none. A UUID that the provider has not sent may be such a one.
  const id = RANDOM_UUID.test(given) && !JSON.stringify(profile ?? {}).includes(given) ? text(profile?.sub) : given;
  return id ? `${account.provider}:${id}` : undefined;
}
