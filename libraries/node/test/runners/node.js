import { beforeEach, mock, test } from 'node:test';
import { Revokd } from 'revokd';
import { Revokd as Edge } from 'revokd/edge';
import { fakeRevokd } from 'revokd/testing';
import suite from './suite.cjs';

mock.timers.enable({ apis: ['setTimeout', 'setInterval', 'Date'], now: Date.now() });
const revokd = new Revokd();
const double = fakeRevokd(beforeEach);
suite({ test, advance: (ms) => mock.timers.tick(ms), double, revokd, variants: [Revokd, Edge] });
