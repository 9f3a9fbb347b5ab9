// A scripted node that grants leases. It holds each poll after the first grant until the test says otherwise.
import { once } from 'node:events';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { until } from './cluster.js';

export async function leasingNode(t, run = 'r') {
  const held = new Set();
  const node = {
    run,
    position: 1,
    verdict: 'active',
    /** Further members of each answer. */
    members: {},
    /** What has arrived. */
    checks: 0,
    writes: 0,
    connections: 0,
    polls: [],
    released: [],
    /** Awaited before the answer to a check or a write. With 'fail', a check gets status 502. */
    gate: undefined,
    /** Changes a slot of no token, which ends the polls. */
    change() {
      node.position++;
      for (const answer of held) answer();
      held.clear();
    },
    /** Waits until the client has taken a lease that it has not released, and returns its id. */
    leased() {
      const isRenewal = ({ id }, i) => node.polls.findIndex((poll) => poll.id === id) < i;
      const open = () => node.polls.filter(isRenewal).findLast(({ id }) => !node.released.includes(id))?.id;
      return until('a lease', open);
    },
    stop: () => server.close().closeAllConnections(),
  };

  const server = createServer(async (request, response) => {
    const body = await json(request);
    const { 'revokd-lease': id, 'revokd-release': release } = request.headers;
    if (release) node.released.push(release);
    if (request.url !== '/v1/sync') {
      node.writes++;
      await node.gate;
      return response.writeHead(200, { 'Revokd-After': 'w' }).end('{"outcome":"OUTCOME_REVOKED"}');
    }

    const answers = body.tokens?.map(() => ({ verdict: node.verdict, keep_ms: 300_000, slots: [1] }));
    if (answers) node.checks++;
    if (answers && (await node.gate) === 'fail') return response.writeHead(502).end();
    const asks = id !== undefined && body.run === node.run;
    if (asks) {
      const renews = node.polls.some((poll) => poll.id === id);
      const { 'revokd-name': name, 'revokd-had-lease': hadLease } = request.headers;
      node.polls.push({ id, position: body.position, name, hadLease });
      if (renews && body.position === node.position && !body.after) await new Promise((answer) => held.add(answer));
    }
    const changed = body.run !== node.run ? [0] : body.position < node.position ? [2] : [];
    const lease = asks && !node.members.no_quorum && !node.members.recall && { lease_ms: 2500 };
    const { run, position, members } = node;
    const answer = { run, position, changed, fresh_ms: 30_000, holds: true, answers, ...lease, ...members };
    response.end(JSON.stringify(answer));
  }).listen(0, '127.0.0.1');
  server.on('connection', () => node.connections++);
  await once(server, 'listening');
  t.after(node.stop);
  node.address = `127.0.0.1:${server.address().port}`;
  return node;
}
