// An OpenID Connect provider on loopback, and a browser that logs in there.
import assert from 'node:assert/strict';
import { OAuth2Server } from 'oauth2-mock-server';

/** Starts a provider. It logs in whoever its member `user` names. */
export async function startProvider(t) {
  const server = new OAuth2Server();
  await server.issuer.keys.generate('RS256');
  await server.start(0, '127.0.0.1');
  t.after(() => server.stop());
  const provider = { issuer: (server.issuer.url = `http://127.0.0.1:${server.address().port}`), user: '' };
  const profile = () => ({ sub: provider.user, name: provider.user });
  server.service.on('beforeTokenSigning', ({ payload }) => Object.assign(payload, profile()));
  server.service.on('beforeUserinfo', (response) => (response.body = profile()));
  return provider;
}

export class Browser {
  constructor(base, cookies = {}) {
    this.base = base;
    this.cookies = { ...cookies };
  }

  /** Returns a thief, who has the cookies as they are now. */
  copy() {
    return new Browser(this.base, this.cookies);
  }

  get cookie() {
    const pairs = Object.entries(this.cookies).map(([name, value]) => `${name}=${encodeURIComponent(value)}`);
    return pairs.join('; ');
  }

  /** Follows no redirect. */
  async send(path, form) {
    const url = new URL(path, this.base);
    assert.match(url.hostname, /^(127\.0\.0\.1|localhost)$/);
    const post = form && { method: 'POST', body: new URLSearchParams(form) };
    const headers = { cookie: this.cookie, connection: 'close' };
    const response = await fetch(url, { headers, redirect: 'manual', ...post });
    for (const line of response.headers.getSetCookie()) {
      const [, name, value] = /^([^=]+)=([^;]*)/.exec(line);
      if (value) this.cookies[name] = decodeURIComponent(value);
      else delete this.cookies[name];
    }
    return { status: response.status, location: response.headers.get('location'), text: await response.text() };
  }

  async submit(path) {
    return this.send(path, JSON.parse((await this.send('/api/auth/csrf')).text));
  }

  async login(provider, user, id = 'local') {
    provider.user = user;
    const { location } = await this.submit(`/api/auth/signin/${id}`);
    assert.ok(location?.startsWith(`${provider.issuer}/authorize`), location);
    await this.send((await this.send(location)).location);
    return this;
  }

  /** Returns the name in the session, if there is one. */
  async user() {
    const { status, text } = await this.send('/api/auth/session');
    assert.equal(status, 200, text);
    return JSON.parse(text)?.user?.name;
  }
}
