// Stands in for the package jsonwebtoken, which Debian does not have: tokens with the claims, types and times that its sign makes by default.
'use strict';
const { createHmac, timingSafeEqual } = require('crypto');

class JsonWebTokenError extends Error {}

const units = { s: 1, m: 60, h: 3600, d: 86400 };
const seconds = (span) => (typeof span === 'number' ? span : parseInt(span, 10) * units[span.at(-1)]);
const encode = (value) => Buffer.from(JSON.stringify(value)).toString('base64url');
const mac = (text, secret) => createHmac('sha256', secret).update(text).digest();

function sign(payload, secret, { expiresIn } = {}) {
  const iat = Math.floor(Date.now() / 1000);
  const text = `${encode({ alg: 'HS256', typ: 'JWT' })}.${encode({ ...payload, iat, ...(expiresIn && { exp: iat + seconds(expiresIn) }) })}`;
  return `${text}.${mac(text, secret).toString('base64url')}`;
}

function verify(token, secret) {
  const [header, payload, signature] = String(token ?? '').split('.');
  const given = Buffer.from(signature ?? '', 'base64url');
  const right = mac(`${header}.${payload}`, secret);
  if (given.length !== right.length || !timingSafeEqual(given, right)) throw new JsonWebTokenError('invalid signature');
  const claims = JSON.parse(Buffer.from(payload, 'base64url').toString());
  if (claims.exp <= Date.now() / 1000) throw new JsonWebTokenError('jwt expired');
  return claims;
}

module.exports = { sign, verify, JsonWebTokenError };
