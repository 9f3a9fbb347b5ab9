// The adapters must fit the types of the real frameworks. This file is only compiled.
import { Auth } from '@auth/core';
import { getToken } from '@auth/core/jwt';
import '@fastify/jwt';
import { JwtService } from '@nestjs/jwt';
import { PassportStrategy } from '@nestjs/passport';
import express, { type Request } from 'express';
import { expressjwt } from 'express-jwt';
import fastify from 'fastify';
import { Hono } from 'hono';
import { jwk } from 'hono/jwk';
import { jwt, verify } from 'hono/jwt';
import { type AuthOptions, getServerSession } from 'next-auth';
import { withAuth } from 'next-auth/middleware';
import passport from 'passport';
import { ExtractJwt, Strategy } from 'passport-jwt';
import { Revokd, verified } from 'revokd';
import * as forAuth from 'revokd/authjs';
import { Revokd as Edge } from 'revokd/edge';
import * as forExpress from 'revokd/express';
import * as forFastify from 'revokd/fastify';
import * as forHono from 'revokd/hono';
import * as forMcp from 'revokd/mcp';
import * as forPassport from 'revokd/passport';
import * as forSockets from 'revokd/socket.io';
import { Server } from 'socket.io';

const [revokd, secret] = [new Revokd({ outageGraceMs: 1000 }), 'secret'];

express()
  .use(forExpress.protect(revokd, expressjwt, { secret, algorithms: ['HS256'], verifyOnceMs: 1 }).unless({ path: [] }))
  .use(forMcp.protect(revokd));
// @ts-expect-error express-jwt needs its algorithms
forExpress.protect(revokd, expressjwt, { secret });

const app = fastify().addHook('onRequest', forFastify.protect(revokd));
void forFastify.verify<{ sub: string }>(revokd, app.jwt, 'token', { key: secret }).then(({ sub }) => sub.length);

const options = { secretOrKey: secret, jwtFromRequest: ExtractJwt.fromAuthHeaderAsBearerToken() };
const Checked = forPassport.protect(revokd, Strategy, { verifyOnceMs: 1 });
passport.use(new Checked(options, (claims, done) => done(null, claims.sub)));
new Checked({ ...options, passReqToCallback: true }, (_: Request, claims, done) => done(null, claims));

export class JwtStrategy extends PassportStrategy(forPassport.protect(Strategy, { throwUnknown: true })) {
  constructor(revokd: Revokd) {
    super({ ...options, revokd });
  }
  validate = (claims: object) => claims;
}
const Injected = forPassport.protect(Strategy);
new Injected({ ...options, revokd, passReqToCallback: true }, (_: Request, claims, done) => done(null, claims));
// @ts-expect-error it needs the client
new Injected(options, () => undefined);

new Hono()
  .use(forHono.protect(new Edge(), jwt, { secret, alg: 'HS256' }))
  .use(forHono.protect(revokd, jwk, { keys: [], alg: ['RS256'] }));

export const handle = async (req: globalThis.Request) =>
  (await forAuth.unavailable(revokd, await getToken({ req, secret }), req)) ??
  Auth(req, forAuth.protect(revokd, { providers: [] }));

export const four = forAuth.protect<AuthOptions>(revokd, { providers: [], callbacks: { jwt: ({ token }) => token } });

forAuth.protectGetToken(revokd, getToken) satisfies typeof getToken;
forAuth.protectGetServerSession(revokd, getServerSession) satisfies typeof getServerSession;
forAuth.protectWithAuth(revokd, withAuth) satisfies typeof withAuth;
forHono.protectVerify(revokd, verify) satisfies typeof verify;
forPassport.protectJwtService(revokd, new JwtService()) satisfies JwtService;

forSockets.protect(revokd, new Server(), String, (socket) => socket.handshake.query.token);
forSockets.protect(revokd, new Server().of('/chat'), String);

export async function reasons(request: Request, any: string) {
  await revokd.logout(request);
  await revokd.logoutOtherDevices(request, { refreshToken: 'a.b.c', reason: 'password_changed' });
  await revokd.changePassword(request, async () => 1, { refreshToken: any });
  await revokd.resetPassword(1, () => {}, { issuer: any });
  await forAuth.changePassword(revokd, {}, () => {});
  await revokd.revokeUser(1, { reason: any });
  await revokd.revoke('a.b.c', { reason: 'LOGOUT', scope: 'session' });
  await revokd.logout(verified(any), { refreshToken: verified(any) });
  await revokd.revokeUser(1, { keep: [verified(any)] });
  await Promise.all([revokd.allow(verified(any)), revokd.rotate(verified(any)), revokd.revoke(verified(any))]);
  // @ts-expect-error only `verified` makes a statement
  await revokd.revoke({ token: any, verified: true });
  // @ts-expect-error a misspelled reason
  await revokd.logoutEverywhere(request, { reason: 'pasword_changed' });
  // @ts-expect-error a misspelled reason
  await revokd.logoutUser(1, { reason: 'reset' });
  // @ts-expect-error a misspelled reason
  await revokd.revokeUser(1, { reason: 'log_out', keep: [] });
}
