// The requests of changePassword and resetPassword, and their order around the application's save.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { setImmediate as tick } from 'node:timers/promises';
import { promisify } from 'node:util';
import { verified } from 'revokd';
import * as forAuth from 'revokd/authjs';
import { Revokd } from 'revokd/edge';
import { fakeRevokd } from 'revokd/testing';
import { sign } from '../cluster.js';

const [token, refresh] = [sign({ sub: 'ann' }), sign({ sub: 'ann' })];
const reason = 'REASON_PASSWORD_CHANGED';

/** The node refuses the write with this number. `steps` gets each request. */
function setUp(refused) {
  const steps = [];
  let writes = 0;
  async function fetch(_, { body }) {
    steps.push(JSON.parse(body));
    if (++writes === refused) return Response.json({ code: 'permission_denied', message: 'no' }, { status: 403 });
    return Response.json({ outcome: writes === 1 ? 'OUTCOME_REVOKED' : 'OUTCOME_COVERED' });
  }
  const save = async () => (await tick(), steps.push('save'));
  return { revokd: new Revokd({ url: 'http://127.0.0.1:1', fetch, log() {} }), steps, save };
}

const calls = {
  changePassword: {
    call: (revokd, save) => revokd.changePassword(verified(token), save, { refreshToken: refresh }),
    request: { token, verified: true, refreshToken: refresh, scope: 'LOGOUT_SCOPE_OTHER_DEVICES', reason },
    first: { noWait: true },
  },
  resetPassword: {
    call: (revokd, save) => revokd.resetPassword(7, save, { issuer: 'shop' }),
    request: { who: { user: '7', issuer: 'shop' }, scope: 'LOGOUT_SCOPE_EVERYWHERE', reason },
    first: { noWait: true },
  },
  'changePassword of Auth.js': {
    call: (revokd, save) => forAuth.changePassword(revokd, { sub: 'ann', sid: 'here', login_at: 1 }, save),
    request: { who: { user: 'ann' }, keeps: [{ session: 'here' }], reason },
  },
};

for (const [name, { call, request, first }] of Object.entries(calls)) {
  const [before, after] = [{ ...request, ...first, options: {} }, { ...request, options: {} }];

  test(`${name} logs out before and after save, and returns the second receipt`, async () => {
    const { revokd, steps, save } = setUp();
    assert.equal((await call(revokd, save)).outcome, 'covered');
    assert.deepEqual(steps, [before, 'save', after]);
  });

  test(`${name} saves only after the first logout, and reports the failure of either`, async () => {
    for (const [refused, want] of [[1, [before]], [2, [before, 'save', after]]]) {
      const { revokd, steps, save } = setUp(refused);
      await assert.rejects(call(revokd, save), { name: 'WriteError' });
      assert.deepEqual(steps, want);
    }
  });

  test(`${name} logs out again after save has failed, and rejects with its error`, async () => {
    const error = new Error('the database is down');
    for (const refused of [undefined, 2]) {
      for (const [save, want] of [[() => assert.fail(error), error], [() => Promise.reject(), undefined]]) {
        const { revokd, steps } = setUp(refused);
        await assert.rejects(call(revokd, save), (got) => got === want);
        assert.deepEqual(steps, [before, after]);
      }
    }
  });

  // Timers fire in the order in which they are due, however late that is.
  test(`${name} logs out a full second after save, also if that fails or the client closes`, async () => {
    const ends = [() => {}, () => assert.fail('the database is down'), (revokd) => revokd.close()];
    const check = async (end) => {
      const { revokd, steps } = setUp();
      let closed;
      const save = () => {
        setTimeout(() => steps.push('login'), 1000);
        closed = end(revokd);
      };
      const [change] = await Promise.allSettled([call(revokd, save)]);
      await closed;
      assert.deepEqual(steps, [before, 'login', after], String(change.reason));
    };
    await Promise.all(ends.map(check));
  });

  test(`${name} does not begin while the client closes`, async () => {
    const { revokd, steps, save } = setUp();
    const running = [call(revokd, save), revokd.close()];
    await assert.rejects(call(revokd, assert.fail), { name: 'WriteError' });
    await Promise.all(running);
    assert.deepEqual(steps, [before, 'save', after]);
  });

  test(`${name} logs nobody out if save is no function`, async () => {
    const { revokd, steps } = setUp();
    for (const save of [undefined, Promise.resolve(), {}]) await assert.rejects(call(revokd, save), TypeError);
    assert.deepEqual(steps, []);
  });
}

test('close waits for the second logout, which has the reason of the caller', async () => {
  const { revokd, steps, save } = setUp();
  await Promise.all([revokd.resetPassword(7, save, { reason: 'credential_stolen' }), revokd.close()]);
  assert.equal(steps[2].reason, 'REASON_CREDENTIAL_STOLEN');
});

test('the resets of many users wait together', async () => {
  const { revokd, steps, save } = setUp();
  await Promise.all([1, 2, 3].map((user) => revokd.resetPassword(user, save)));
  assert.deepEqual(steps.slice(-3).map(({ who, noWait }) => who && !noWait), [true, true, true]);
});

for (const [name, save, want] of [
  ['has nothing else to do waits for the second logout', '{}', /^first\nsecond\n$/],
  ['has fake timers makes the second logout', 'mock.timers.enable()', /^first\nsecond\n$/],
  ['calls process.exit says what it has lost', 'void setImmediate(process.exit)', /^first\n.*during a password change/],
]) {
  test(`a process that ${name}`, async () => {
    const program = `
      const { mock } = require('node:test');
      const node = require('node:http').createServer(async (request, response) => {
        console.log((await require('node:stream/consumers').json(request)).noWait ? 'first' : 'second');
        response.setHeader('connection', 'close').end('{"outcome":"OUTCOME_REVOKED"}');
      });
      node.unref().listen(0, '127.0.0.1', () => {
        const url = 'http://127.0.0.1:' + node.address().port;
        new (require('revokd').Revokd)({ url, timeoutMs: 600000, log: console.log }).resetPassword(7, () => ${save});
      });`;
    const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=commonjs', '-e', program]);
    assert.match(stdout, want);
  });
}

test('in the test double the second logout follows save at once', async (t) => {
  const { client, restore } = fakeRevokd(() => {});
  t.after(restore);
  const session = { sub: 'ann', sid: 'here', login_at: 1 };
  const write = t.mock.method(client, 'write');
  for (const call of [client.resetPassword.bind(client, 'ann'), forAuth.changePassword.bind(null, client, session)]) {
    write.mock.resetCalls();
    let writes;
    await call(() => void (writes = tick().then(() => write.mock.callCount())));
    assert.equal(await writes, 2);
  }
});

test('in the test double a login during save ends, and one afterwards works', async (t) => {
  const { client, restore } = fakeRevokd(() => {});
  t.after(restore);
  const here = sign({ sub: 'ann', sid: 'here' });
  for (const [method, who, left] of [['changePassword', here, 'active'], ['resetPassword', 'ann', 'revoked']]) {
    let meanwhile;
    await client[method](who, () => (meanwhile = sign({ sub: 'ann' })));
    const verdicts = await Promise.all([here, meanwhile, sign({ sub: 'ann' })].map((one) => client.check(one)));
    assert.deepEqual(verdicts.map(({ verdict }) => verdict), [left, 'revoked', 'active'], method);
  }
});
