// The recipe of the guide in a production build of Next.js, with the URL of a cluster and real OAuth logins.
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, resolve } from 'node:path';
import { test } from 'node:test';
import { Revokd } from 'revokd';
import { protectWithAuth } from 'revokd/authjs';
import { Browser, startProvider } from './browser.js';
import { freePort, patient, SECRET, setUpCluster, sign, start, stop, until } from './cluster.js';

const next = resolve('node_modules/next/dist/bin/next');

const client = "id: 'local', name: 'local', clientId: 'app', clientSecret: 'secret', checks: ['state', 'pkce']";

// What an application has anyway: its provider, and the route of Auth.js.
const versions = {
  'next-auth': {
    provider: `{ ${client}, type: 'oauth', wellKnown: process.env.ISSUER + '/.well-known/openid-configuration',
      idToken: true, httpOptions: { timeout: 120000 }, profile: ({ sub, name }) => ({ id: sub, name }) }`,
    route: 'const handler = NextAuth(authOptions); export { handler as GET, handler as POST };',
    session: 'export const GET = async () => Response.json(await Auth.getServerSession(authOptions));',
    sub: 'ann',
  },
  'next-auth-5': {
    provider: `{ ${client}, type: 'oidc', issuer: process.env.ISSUER }`,
    route: 'export const { GET, POST } = NextAuth(authOptions).handlers;',
    session: `const { auth, signOut } = Auth.default(authOptions);
      export const GET = async () => Response.json(await auth());
      export const POST = async () => (await signOut({ redirect: false }), new Response(''));`,
    sub: 'local:ann',
  },
};

function writeApplication(name, { provider, route, session }) {
  const blocks = readFileSync(process.env.REVOKD_GUIDE, 'utf8').matchAll(/<!-- nextjs (\S+) -->\n```js\n(.*?)```/gs);
  const files = Object.fromEntries([...blocks].map(([, file, code]) => [file, code]));
  assert.deepEqual(Object.keys(files), ['auth.js', 'proxy.js']);
  files['auth.js'] = `const providers = [${provider}];\n${files['auth.js']}`;
  files['app/api/auth/[...nextauth]/route.js'] = `import NextAuth from 'next-auth';
    import { authOptions } from '../../../../auth.js';\n${route}`;
  // Auth.js itself must keep the cookie in an outage, so these routes skip the proxy.
  files['proxy.js'] = files['proxy.js'].replace('favicon.ico', '$&|direct|api/auth/csrf|api/auth/signout');
  files['app/direct/route.js'] = `import * as Auth from 'next-auth';
    import { authOptions } from '../../auth.js';\n${session}`;
  // A route handler has the same headers and cookies as a server action.
  files['app/password/route.js'] = `import { cookies, headers } from 'next/headers';
    import { changePassword } from 'revokd/authjs';
    import { revokd, tokenOf } from '../../auth.js';
    export async function POST() {
      await changePassword(revokd, await tokenOf({ headers: await headers(), cookies: await cookies() }), () => {});
      return new Response('');
    }`;
  files['app/private/route.js'] = "export const GET = () => new Response('private');";
  files['next.config.mjs'] = 'export default { experimental: { agentUpgrade: false } };'; // or it asks npm for updates
  rmSync(name, { recursive: true, force: true });
  for (const [file, code] of Object.entries(files)) {
    mkdirSync(dirname(`${name}/${file}`), { recursive: true });
    writeFileSync(`${name}/${file}`, patient(code).replaceAll("from 'next-auth", `from '${name}`));
  }
  writeFileSync(`${name}/package.json`, '{"private":true}');
}

for (const [name, version] of Object.entries(versions)) {
  test(`Next.js with ${name}`, async (t) => {
    writeApplication(name, version);
    const quiet = { NEXT_TELEMETRY_DISABLED: '1', CI: '1', PATH: process.env.PATH };
    const build = start(process.execPath, [next, 'build'], { cwd: name, env: quiet }); // without REVOKD_URL
    build.stdout.resume();
    assert.deepEqual(await build.ended, [0, null], build.log);

    const [cluster, provider, port] = await Promise.all([setUpCluster(), startProvider(t), freePort()]);
    const nodes = [0, 1, 2].map(cluster.start);
    const base = `http://localhost:${port}`;
    const REVOKD_URL = readFileSync(cluster.urlFile, 'utf8').trim();
    assert.match(REVOKD_URL, /^https:.*,.*\?ca=/);
    const env = { ...quiet, REVOKD_URL, ISSUER: provider.issuer, AUTH_SECRET: SECRET, AUTH_TRUST_HOST: 'true' };
    const args = [next, 'start', '--port', port, '--hostname', 'localhost'];
    const app = start(process.execPath, args, { cwd: name, env: { ...env, NEXTAUTH_URL: base } });
    const other = new Revokd({ url: REVOKD_URL, timeoutMs: 60_000, log() {} });
    t.after(() => Promise.all([other.close(), ...[app, ...nodes].map(stop)]));
    await until('the cluster', () => other.revoke(sign({ sub: 'first' }), { ack: 'all' }).catch(() => undefined));
    const anonymous = new Browser(base);
    await until('Next.js', () => anonymous.send('/private').catch(() => assert.equal(app.exitCode, null, app.log)));

    const login = (user) => new Browser(base).login(provider, user);
    const status = async (browser) => (await browser.send('/private')).status;
    const turns = (browser, wanted) => until(`status ${wanted}`, async () => (await status(browser)) === wanted);
    const [laptop, phone, tablet, bob] = [await login('ann'), await login('ann'), await login('ann'), await login('b')];
    const thief = tablet.copy();
    assert.deepEqual(await Promise.all([anonymous, laptop, phone, thief].map(status)), [302, 200, 200, 200], app.log);

    assert.equal(JSON.parse((await tablet.send('/direct')).text).user.name, 'ann');
    await tablet.submit('/api/auth/signout');
    assert.deepEqual(await Promise.all([thief, laptop].map(status)), [302, 200]);

    assert.equal((await thief.copy().send('/direct')).text, 'null');

    // Over HTTPS the cookie has another name, which Auth.js 5 also uses as the salt.
    const { encode, decode } = await import(`${name}/jwt`);
    const [cookieName, value] = Object.entries(laptop.cookies).find(([key]) => key.endsWith('.session-token'));
    const salt = (text) => ({ secret: SECRET, salt: name === 'next-auth' ? '' : text });
    const token = await decode({ token: value, ...salt(cookieName) });
    const secure = `__Secure-${cookieName}`;
    assert.equal(await status(new Browser(base, { [secure]: await encode({ token, ...salt(secure) }) })), 200);

    const desktop = await login('ann');
    assert.equal((await laptop.send('/password', {})).status, 200, app.log);
    assert.deepEqual(await Promise.all([laptop, desktop].map(status)), [200, 302]);

    await other.logoutUser(version.sub);
    await Promise.all([turns(laptop, 302), turns(phone, 302)]);
    assert.equal(await phone.user(), undefined);
    assert.equal(await status(await laptop.login(provider, 'ann')), 200, 'a revoked cookie does not block the login');

    await stop(nodes[0]);
    await turns(await login('cyd'), 200);

    const fresh = await login('dan');
    const { cookie } = fresh;
    await Promise.all(nodes.map(stop));
    for (const path of ['/private', '/api/auth/session']) assert.equal((await fresh.send(path)).status, 503);
    const failed = [await fresh.send('/direct'), await fresh.submit('/api/auth/signout')];
    if (version.session.includes('signOut')) failed.push(await fresh.send('/direct', {}));
    for (const { status } of failed) assert.equal(status, 500);
    assert.equal(fresh.cookie, cookie, 'an outage logs nobody out');
    assert.notEqual(await status(thief), 200);
    assert.notEqual(await status(bob), 302);
  });
}

test('every form of withAuth', async (t) => {
  const require = createRequire(import.meta.url);
  const { NextRequest } = require('next/server');
  process.env.NEXTAUTH_SECRET = SECRET;
  t.after(() => delete process.env.NEXTAUTH_SECRET);
  const token = await require('next-auth/jwt').encode({ token: { sub: 'ann' }, secret: SECRET });
  const headers = { cookie: `next-auth.session-token=${token}` };
  const inner = ({ nextauth }) => new Response('', { status: nextauth.token ? 200 : 307 });
  for (const [verdict, status] of Object.entries({ active: 200, revoked: 307, unknown: 503 })) {
    const client = { checkClaims: async () => ({ verdict, cause: 'stale' }) };
    const withAuth = protectWithAuth(client, require('next-auth/middleware').withAuth);
    for (const middleware of [
      withAuth,
      (request) => withAuth(request, { secret: SECRET }),
      withAuth({ callbacks: { authorized: ({ token }) => token?.sub === 'ann' } }),
      withAuth(inner),
      withAuth(inner, { callbacks: { authorized: () => true } }),
    ]) {
      const response = await middleware(new NextRequest('http://localhost/private', { headers }), {});
      assert.equal(response?.status ?? 200, status);
    }
  }

  const { encode } = require('next-auth/jwt');
  const { withAuth } = require('next-auth/middleware');
  const checked = protectWithAuth({ checkClaims: async () => ({ verdict: 'active' }) }, withAuth);
  for (const [kind, cookie] of Object.entries({
    good: token,
    expired: await encode({ token: { sub: 'ann' }, secret: SECRET, maxAge: -3600 }),
    forged: token.replace(/[^.]+$/, 'A'.repeat(22)),
    foreign: await encode({ token: { sub: 'ann' }, secret: 'another secret' }),
  })) {
    const answer = async (middleware) => {
      const headers = { cookie: `next-auth.session-token=${cookie}` };
      const response = await middleware(inner)(new NextRequest('http://localhost/private', { headers }), {});
      return [response.status, response.headers.get('location')];
    };
    assert.deepEqual(await answer(checked), await answer(withAuth), `with and without the adapter: ${kind}`);
  }
});
