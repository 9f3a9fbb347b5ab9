/* eslint no-unused-vars: off */
/* global JwtStrategy */
import 'reflect-metadata';
import { Controller, HttpCode, Module, Post, Req, UseGuards } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { AuthGuard, PassportStrategy } from '@nestjs/passport';
import { ExtractJwt, Strategy } from 'passport-jwt';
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
Module({ controllers: [Account], providers: [JwtStrategy] })(App);

const app = await NestFactory.create(App, { logger: false });
ready(await app.listen(0, '127.0.0.1'));
