// What both variants export beside their class Revokd.

export type { CheckOptions, ClaimsOptions, Client, Status } from './client.js';
export type { FilterStatus } from './filter/status.js';
export type { Save } from './password.js';
export type { Next, NowOptions, RotateOptions } from './renewal.js';
export { verified, type VerifiedToken } from './statement.js';
export { verifyOnce } from './verified.js';
export { ExpiredError, ReusedError, RevokdError, RevokedError, UnknownError, WriteError } from './verdict.js';
export type { Verdict } from './verdict.js';
export type { Id, Keep, LogoutOptions, Note, Reason, Receipt, WhoOptions, WriteOptions } from './writes.js';
