// What both variants export beside their class Revokd.

export type { CheckOptions, ClaimsOptions, Client, Status } from './client.js';
export { verifyOnce } from './verified.js';
export { ExpiredError, RevokdError, RevokedError, UnknownError, type Verdict, WriteError } from './verdict.js';
export type { Id, Keep, Note, Receipt, WhoOptions, WriteOptions } from './writes.js';
