const { beforeEach, mock, test } = require('node:test');

mock.timers.enable({ apis: ['setTimeout', 'setInterval', 'Date'], now: Date.now() }); // before the library is loaded
const variants = [require('revokd').Revokd, require('revokd/edge').Revokd];
const revokd = new variants[0]();
const double = require('revokd/testing').fakeRevokd(beforeEach);
require('./suite.cjs')({ test, advance: (ms) => mock.timers.tick(ms), double, revokd, variants });
