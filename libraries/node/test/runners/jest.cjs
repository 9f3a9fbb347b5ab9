const { beforeEach, jest: timers, test } = require('@jest/globals');

timers.useFakeTimers(); // before the library is loaded
const variants = [require('revokd').Revokd, require('revokd/edge').Revokd];
const revokd = new variants[0]();
const double = require('revokd/testing').fakeRevokd(beforeEach);
require('./suite.cjs')({ test, advance: (ms) => timers.advanceTimersByTime(ms), double, revokd, variants });
