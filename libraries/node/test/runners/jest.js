import { beforeEach, jest, test } from '@jest/globals';
import { Revokd } from 'revokd';
import { Revokd as Edge } from 'revokd/edge';
import { fakeRevokd } from 'revokd/testing';
import suite from './suite.cjs';

jest.useFakeTimers();
const revokd = new Revokd();
const double = fakeRevokd(beforeEach);
suite({ test, advance: (ms) => jest.advanceTimersByTime(ms), double, revokd, variants: [Revokd, Edge] });
