/* eslint no-unused-vars: off */
/* global JwtStrategy */
import 'reflect-metadata';
import { Controller, HttpCode, Inject, Module, Post, Req, UseGuards } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { AuthGuard, PassportStrategy } from '@nestjs/passport';
import { ExtractJwt, Strategy } from 'passport-jwt';
import { Revokd } from 'revokd';
import { act, open, ready, revokd, SECRET } from './account.js';

const jwtFromRequest = ExtractJwt.fromAuthHeaderAsBearerToken();
/* guide: nest */

class Account {
  login({ body }) {
    return open.login(body);
  }
  refresh({ body }) {
    return open.refresh(body);
  }
  act(request) {
    return act(request.params.name, request.user, request, request.body);
  }
}
class App {}

// JavaScript has no syntax for decorators yet.
function route(name, ...decorators) {
  const method = Object.getOwnPropertyDescriptor(Account.prototype, name);
  Req()(Account.prototype, name, 0);
  for (const decorate of [HttpCode(200), ...decorators]) decorate(Account.prototype, name, method);
}
route('login', Post('login'));
route('refresh', Post('refresh'));
route('act', Post(':name'), UseGuards(AuthGuard('jwt')));
Controller()(Account);
Inject(Revokd)(JwtStrategy, undefined, 0);
Module({ controllers: [Account], providers: [JwtStrategy, { provide: Revokd, useValue: revokd }] })(App);

const app = await NestFactory.create(App, { logger: false });
// On /me only the guard fails, and there this filter would turn its 503 into 500.
const filter = {
  catch(error, host) {
    const { path, res } = host.switchToHttp().getRequest();
    res.sendStatus(error.getStatus?.() ?? (path === '/me' ? 500 : error.status));
  },
};
app.useGlobalFilters(filter);
ready(await app.listen(0, '127.0.0.1'));
