// The service of the conformance suite: see libraries/conformance/README.md. The argument "edge" chooses that variant.
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import { createRequire } from 'node:module';
import { basename, dirname, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { compileFunction } from 'node:vm';

const require = createRequire(import.meta.url);
const edge = process.argv[2] === 'edge';

// Each known bug is a list of replacements in the built code: file, old text, new text.
const bugs = {
  slots: [['state.js', 'of entry.slots)', 'of [])']],
  slot_zero: [['state.js', 'return this.changedAt(0)', 'return 0']],
  max_lag: [['checker.js', '(this.state.heard, at) <= maxLagMs', '(at, at) <= maxLagMs']],
  lease: [['checker.js', '!this.settings.needsLease', 'true']],
  join: [
    ['queue.js', 'earlier && !earlier.sent &&', 'earlier &&'],
    ['edge.js', 'super.ask(question, after)', '((this.calls ??= {})[question.text] ??= super.ask(question, after))'],
  ],
  no_quorum: [['protocol.js', 'body.no_quorum === true', 'false']],
  fresh: [['state.js', '(this.fresh, at) < graceMs', '(at, at) === 0']],
  end: [
    ['state.js', '(entry.end, at) >= graceMs', '(at, at) > 0'],
    ['stencil.js', '(this.sent, at) < this.keepMs + graceMs', '(at, at) === 0'],
  ],
  from_sending: [
    ['checker.js', 'state.apply(sync, sent, at)', 'state.apply(sync, at, at)'],
    ['checker.js', 'answer, sync, sent)', 'answer, sync, at)'],
  ],
  late_active: [['checker.js', '(sent, at) >= sync.freshMs', '(at, at) > 0']],
  wall_clock: [['clock.js', 'at.wall - time.wall', '-Infinity']],
  monotonic_clock: [['clock.js', 'at.mono - time.mono', '-Infinity']],
  position: [['state.js', 'position: sync.position', 'position: Math.max(this.position, sync.position)']],
  only_grow: [['state.js', 'Math.max(this.changedAt(slot), sync.position)', 'sync.position']],
  delete_older: [['checker.js', 'this.forget(text, state)', '']],
  other_run: [['state.js', 'this.run === sync.run', 'true']],
  after_write: [['checker.js', 'this.pending.size === 0 &&', '']],
  short_attempt: [['outage.js', 'this.old &&', 'false &&']],
  after_header: [
    ['client.js', 'after ? undefined : checker.recall(', 'checker.recall('],
    ['client.js', '.loaded && !after ?', '.loaded ?'],
    ['client.js', '.loaded && !after)', '.loaded)'],
  ],
  filter_added: [['table.js', 'this.added.get(tag) ?? 0, this.cutoff(', 'this.cutoff(']],
  filter_bloom: [['table.js', '!this.inBloom(tag)', 'true']],
  filter_cutoffs: [['table.js', 'this.cutoff(tag)', '0']],
  filter_floor: [['table.js', 'floor <= issued', 'floor <= issued + 1']],
  filter_tags: [['stencil.js', 'of this.tags)', 'of [])']],
  filter_context: [['stencil.js', 'context !== this.context', 'false']],
  filter_life: [['stencil.js', 'end < issued || end - issued > this.life', 'false']],
  filter_earliest: [['stencil.js', 'end >= this.earliest', 'Infinity >= this.earliest']],
  filter_latest: [
    ['stencil.js', 'end <= this.latest', 'true'],
    ['table.js', 'floor < ALWAYS', 'true'],
  ],
  filter_position: [['filter.js', 'table.position < state.position', 'false']],
  filter_revoked: [['checker.js', 'this.state.suspect(text)', 'void 0']],
  filter_example: [['stencil.js', 'hash.example !== tags[i]', 'false']],
  auto_lease: [['filter.js', 'terms.leased || !this.automatic', 'true']],
  auto_seen: [['filter.js', '!seen.has(fit.digest, at, terms.graceMs)', 'true']],
};

/** Loads the package, or a copy of it with a bug. */
function load(off) {
  const name = edge ? 'revokd/edge' : 'revokd';
  if (!off) return require(name);
  if (!Object.hasOwn(bugs, off)) throw new Error(`there is no rule ${off}`);
  const loaded = new Map();
  const copy = (path) => {
    if (loaded.has(path)) return loaded.get(path);
    let code = readFileSync(path, 'utf8');
    for (const [, from, to] of bugs[off].filter(([file]) => file === basename(path))) {
      if (code.split(from).length !== 2) throw new Error(`${basename(path)} does not have "${from}" once`);
      code = code.replace(from, to);
    }
    loaded.set(path, {});
    const inner = (id) => (id.startsWith('.') ? copy(resolve(dirname(path), id)) : require(id));
    compileFunction(code, ['exports', 'require'], { filename: path })(loaded.get(path), inner);
    return loaded.get(path);
  };
  return copy(require.resolve(name));
}

/** Returns a fetch that trusts the authorities of a URL, if it has any. The global one cannot be given them. */
function fetchFor(url) {
  const list = url.split('?ca=')[1]?.split(',');
  if (!list) return undefined;
  const ca = list.map((text) => new X509Certificate(Buffer.from(text, 'base64url')).toString());
  return (to, { method, headers, body, signal }) =>
    new Promise((resolve, reject) => {
      const answer = (r) => resolve(new Response(Readable.toWeb(r), { status: r.statusCode, headers: r.headers }));
      request(to, { method, headers, signal, ca }, answer).on('error', reject).end(body);
    });
}

const real = { mono: performance.now.bind(performance), wall: Date.now };
let frozen;
performance.now = () => frozen?.mono ?? real.mono();
Date.now = () => frozen?.wall ?? real.wall();

const verdicts = { RevokedError: 'revoked', ReusedError: 'revoked', ExpiredError: 'expired', UnknownError: 'unknown' };

let client;

const commands = {
  create(c) {
    client?.close();
    frozen = c.frozen ? { mono: Math.ceil(real.mono()), wall: real.wall() } : undefined;
    client = new (load(c.off).Revokd)({
      url: c.url,
      timeoutMs: c.timeout_ms,
      maxLagMs: c.max_lag_ms,
      outageGraceMs: c.grace_ms,
      memory: c.memory,
      filter: c.filter,
      log() {},
      ...(edge ? { fetch: fetchFor(c.url) } : { follower: c.follower }),
    });
    client.real.outage.waits = c.wait === true;
    return { can: edge ? [] : ['follower', 'filter'] };
  },
  check: ({ token, claims, key_id: keyId, after }) =>
    claims ? client.checkClaims(claims, { keyId, after }) : client.check(token, { after }),
  async write({ kind, token, session, user, keep, issuer }) {
    const { after, notes } = await {
      token: () => client.revoke(token),
      logout: () => client.logout(token),
      session: () => client.revokeSession(session, { issuer }),
      user: () => client.revokeUser(user, { issuer, keep }),
      block: () => client.blockUser(user, { issuer }),
      unblock: () => client.unblockUser(user, { issuer }),
    }[kind]();
    return { after, notes: notes.map(({ message }) => message) };
  },
  rotate: ({ token }) =>
    client.rotate(token).then(
      () => ({ verdict: 'active' }),
      (error) => {
        if (!Object.hasOwn(verdicts, error.name)) throw error;
        return { verdict: verdicts[error.name], message: error.cause ?? error.message };
      },
    ),
  watch: ({ token }) => new Promise((done) => client.onRevoked(token, done)),
  clock(c) {
    frozen.mono += c.monotonic_ms ?? 0;
    frozen.wall += c.wall_ms ?? 0;
  },
  status() {
    const { hits, following, filter } = client.status();
    return { hits, following, filter: filter?.state, cleared: filter?.cleared, reason: filter?.reason };
  },
  close: () => client?.close(),
};

async function serve(line) {
  const command = JSON.parse(line);
  let answer;
  try {
    answer = await commands[command.do](command);
  } catch (error) {
    answer = { error: [error.message, error.cause].filter(Boolean).join(': ') };
  }
  process.stdout.write(JSON.stringify({ id: command.id, ...answer }) + '\n');
}

createInterface({ input: process.stdin })
  .on('line', serve)
  .on('close', () => process.exit());
