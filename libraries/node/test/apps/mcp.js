/* eslint no-unused-vars: off */
import { InvalidTokenError } from '@modelcontextprotocol/sdk/server/auth/errors.js';
import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js';
import { StreamableHTTPServerTransport } from '@modelcontextprotocol/sdk/server/streamableHttp.js';
import express from 'express';
import jwt from 'jsonwebtoken';
import { verifyOnce } from 'revokd';
import { ready, revokd, SECRET } from './account.js';
import { openRoutes, privateRoutes } from './routes.js';

function verify(token) {
  try {
    const claims = jwt.verify(token, SECRET);
    return { token, clientId: 'test', scopes: [], expiresAt: claims.exp, extra: claims };
  } catch {
    throw new InvalidTokenError('bad token');
  }
}
const verifier = { verifyAccessToken: verifyOnce(verify, 30_000) };

const app = express().use(openRoutes);
/* guide: mcp */
app.post('/mcp', async (request, response) => {
  const server = new McpServer({ name: 'test', version: '1' });
  server.registerTool('me', {}, ({ authInfo }) => ({ content: [{ type: 'text', text: authInfo.extra.sub }] }));
  server.registerTool('endless', {}, async ({ sendNotification }) => {
    await sendNotification({ method: 'notifications/progress', params: { progressToken: 1, progress: 1 } });
    return new Promise(() => {});
  });
  const transport = new StreamableHTTPServerTransport({ sessionIdGenerator: undefined });
  await server.connect(transport);
  await transport.handleRequest(request, response, request.body);
});
app.use(privateRoutes((request) => request.auth.extra));
ready(app.listen(0, '127.0.0.1'));
