// How a user of each application logs in and out. Each call returns { status, body }.
import assert from 'node:assert/strict';
import { io } from 'socket.io-client';

export class BearerUser {
  constructor(base) {
    this.base = base;
  }

  async post(name, session, body = {}, after = '') {
    const headers = { 'content-type': 'application/json', 'revokd-after': after };
    if (session) headers.authorization = `Bearer ${session.access}`;
    const response = await fetch(`${this.base}/${name}`, { method: 'POST', headers, body: JSON.stringify(body) });
    return { status: response.status, body: await (response.ok ? response.json() : response.text()) };
  }

  login = async (user) => (await this.post('login', undefined, { user })).body;
  renew = ({ refresh }) => this.post('refresh', undefined, { refresh });
  logout = (session) => this.post('logout', session, { refresh: session.refresh });
  password = (session) => this.post('password', session, { refresh: session.refresh });
  forge = ({ access }) => ({ access: access.slice(0, -12) + 'A'.repeat(6) + access.slice(-6) });

  me(session, after) {
    return this.post('me', session, {}, after);
  }
}

export class SocketUser extends BearerUser {
  connect(session, after = '') {
    const options = { transports: ['websocket'], forceNew: true, reconnection: false, timeout: 120_000 };
    return io(this.base, { ...options, auth: { token: session?.access }, extraHeaders: { 'revokd-after': after } });
  }

  me(session, after) {
    const socket = this.connect(session, after);
    return new Promise((resolve) => {
      socket.on('connect_error', (error) => resolve({ status: error.data?.status, body: error.message }));
      socket.on('connect', () => socket.emit('me', (body) => resolve({ status: 200, body })));
    }).finally(() => socket.close());
  }
}

export class McpUser extends BearerUser {
  call(session, name, after = '') {
    return fetch(`${this.base}/mcp`, {
      method: 'POST',
      headers: {
        'content-type': 'application/json',
        accept: 'application/json, text/event-stream',
        'revokd-after': after,
        ...(session && { authorization: `Bearer ${session.access}` }),
      },
      body: JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params: { name, arguments: {} } }),
    });
  }

  async me(session, after) {
    const response = await this.call(session, 'me', after);
    const [status, text] = [response.status, await response.text()];
    if (status === 401) assert.match(response.headers.get('www-authenticate'), /^Bearer error="invalid_token"/);
    if (status !== 200) return { status, body: text };
    return { status, body: { user: JSON.parse(/^data: (.+)/m.exec(text)[1]).result.content[0].text } };
  }
}

/** A session is the cookies of a browser. Old copies are kept, as a thief would keep them. */
export class CookieUser {
  constructor(base) {
    this.base = base;
  }

  async send(path, cookies = {}, form = undefined, after = '') {
    const cookie = Object.entries(cookies).map(([name, value]) => `${name}=${value}`);
    const response = await fetch(this.base + path, {
      headers: { cookie: cookie.join('; '), 'revokd-after': after },
      redirect: 'manual',
      ...(form && { method: 'POST', body: new URLSearchParams(form) }),
    });
    const set = response.headers.getSetCookie().map((line) => /^([^=]+)=([^;]*)/.exec(line).slice(1));
    if (response.status === 503) assert.deepEqual(set, [], 'an outage leaves the cookies alone');
    const body = await (response.status === 200 ? response.json() : response.text());
    return { status: response.status, body, cookies: { ...cookies, ...Object.fromEntries(set) } };
  }

  async submit(path, session, form) {
    const csrf = await this.send('/auth/csrf');
    const answer = await this.send(path, { ...session, ...csrf.cookies }, { ...form, ...csrf.body });
    return { ...answer, status: answer.status === 302 ? 200 : answer.status };
  }

  login = async (user) => (await this.submit('/auth/callback/credentials', {}, { user })).cookies;
  logout = (session) => this.submit('/auth/signout', session, {});
  password = (session) => this.send('/password', session, {});
  forge = (session) => ({ 'authjs.session-token': session['authjs.session-token'].slice(0, -8) + 'A'.repeat(8) });

  async me(session, after) {
    const { status, body, cookies } = await this.send('/auth/session', session, undefined, after);
    if (status !== 200) return { status, body };
    return body ? { status, body: { user: body.user.name }, cookies } : { status: 401, body: '' };
  }

  async renew(session) {
    const { status, cookies } = await this.me(session);
    if (status === 200) assert.notEqual(cookies['authjs.session-token'], session['authjs.session-token']);
    return { status, body: cookies };
  }
}
