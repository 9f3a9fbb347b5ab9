import { beforeEach, test, vi } from 'vitest';
import { Revokd } from 'revokd';
import { Revokd as Edge } from 'revokd/edge';
import { fakeRevokd } from 'revokd/testing';
import suite from './suite.cjs';

vi.useFakeTimers();
const revokd = new Revokd();
const double = fakeRevokd(beforeEach);
suite({ test, advance: (ms) => vi.advanceTimersByTime(ms), double, revokd, variants: [Revokd, Edge] });
