// A small keep-alive client. node:http and fetch cost several times as much for each call.

import { connect, isIP, type Socket } from 'node:net';
import { connect as connectTls, createSecureContext, type SecureContext, type SecureContextOptions } from 'node:tls';
import { readResponse } from './http.js';
import type { Post, Reply, Transport } from './transport.js';
import type { Address, NodeUrl } from './url.js';
import { messageOf } from './verdict.js';

const MAX_IDLE = 20;

/** A firewall may forget a connection in silence, so one that was idle for so long is not used again. */
const IDLE_MS = 30_000;

const NOTHING = Buffer.alloc(0);

class Connection {
  idleSince = 0;
  /** Gets the bytes of the current response so far. */
  listener: ((bytes: Buffer, end?: Error) => void) | undefined;
  private bytes: Buffer = NOTHING;

  constructor(readonly socket: Socket) {
    let failure: Error | undefined;
    socket.setNoDelay(true);
    socket.on('data', (data) => {
      if (!this.listener) {
        socket.destroy();
        return;
      }
      this.bytes = this.bytes.length === 0 ? data : Buffer.concat([this.bytes, data]);
      this.listener(this.bytes);
    });
    socket.on('error', (error) => (failure = error));
    socket.on('end', () => socket.destroy());
    socket.on('close', () => this.listener?.(this.bytes, failure ?? new Error('the connection was closed')));
    // The timer of a call keeps the process alive, if anything does.
    socket.unref();
  }

  release(): void {
    this.listener = undefined;
    this.bytes = NOTHING;
  }
}

export class Sockets implements Transport {
  private readonly idle = new Map<Address, Connection[]>();
  private readonly open = new Set<Socket>();
  /** The connection of the follower's running poll. */
  private polling: Socket | undefined;
  private context: SecureContext | undefined;
  private current: NodeUrl | undefined;
  private closed = false;

  constructor(
    private readonly url: () => NodeUrl,
    private readonly tls: SecureContextOptions | undefined,
    private readonly name: string,
  ) {}

  addresses(): readonly Address[] {
    const url = (this.current = this.url());
    if (this.tls && !url.tls) throw new Error('the option tls needs a URL with https');
    if (url.tls) {
      this.context ??= createSecureContext({
        ...(url.authorities.length > 0 && { ca: [...url.authorities] }),
        ...this.tls,
      });
    }
    return url.addresses;
  }

  post(address: Address, post: Post, done: (reply: Reply | Error) => void): () => void {
    const { path, body, limitMs, cluster, deadline, filter, ifKeyless, lease, hadLease, release } = post;
    const token = this.current?.token;
    const request =
      `POST ${path} HTTP/1.1\r\nHost: ${address.text}\r\nContent-Type: application/json\r\n` +
      (token ? `Authorization: Bearer ${token}\r\n` : '') +
      (limitMs ? `Connect-Timeout-Ms: ${limitMs}\r\n` : '') +
      (deadline === undefined ? '' : `Revokd-Deadline: ${deadline}\r\n`) +
      (cluster ? 'Revokd-Cluster: 1\r\n' : '') +
      (filter ? `Revokd-Filter: ${filter}\r\n` : '') +
      (ifKeyless ? `Revokd-Verified-If-Keyless: ${ifKeyless}\r\n` : '') +
      (lease ? `Revokd-Lease: ${lease}\r\nRevokd-Name: ${this.name}\r\n` : '') +
      (lease && hadLease ? 'Revokd-Had-Lease: 1\r\n' : '') +
      (release ? `Revokd-Release: ${release}\r\n` : '') +
      `Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`;
    // The poll may have the only open connection. The node reads this request when it has answered that.
    if (post.exiting && this.polling?.writable) this.polling.end(request);
    let active: Connection | undefined;

    const cancel = (): void => {
      active?.release();
      active?.socket.destroy();
      active = undefined;
    };
    const send = (reused: Connection | undefined): void => {
      const connection = (active = reused ?? this.connect(address));
      if (lease) this.polling = connection.socket;
      connection.listener = (bytes, end) => {
        let response;
        try {
          response = readResponse(bytes, end !== undefined);
          if (!response && end) throw end;
        } catch (error) {
          cancel();
          // The node may have closed an idle connection just now.
          if (reused && bytes.length === 0 && !this.closed) send(undefined);
          else done(new Error(messageOf(error), { cause: error }));
          return;
        }
        if (!response) return;
        active = undefined;
        if (this.polling === connection.socket) this.polling = undefined;
        connection.release();
        const hangUp = (): void => void connection.socket.destroy();
        if (response.reusable) this.keep(address, connection);
        else hangUp();
        done({ status: response.status, body: response.body, after: response.after, time: response.time, hangUp });
      };
      connection.socket.write(request);
    };
    send(this.take(address));
    return cancel;
  }

  close(): void {
    this.closed = true;
    for (const socket of this.open) socket.destroy();
  }

  private connect({ host, port }: Address): Connection {
    const secureContext = this.context;
    const tls = { secureContext, rejectUnauthorized: true, ...(!isIP(host) && { servername: host }) };
    const socket = secureContext ? connectTls({ host, port, ...tls }) : connect({ host, port });
    this.open.add(socket);
    return new Connection(socket.on('close', () => this.open.delete(socket)));
  }

  private take(address: Address): Connection | undefined {
    const idle = this.idle.get(address);
    for (let connection = idle?.pop(); connection; connection = idle?.pop()) {
      if (connection.socket.writable && Math.abs(Date.now() - connection.idleSince) < IDLE_MS) return connection;
      connection.socket.destroy();
    }
    return undefined;
  }

  private keep(address: Address, connection: Connection): void {
    let idle = this.idle.get(address);
    if (!idle) this.idle.set(address, (idle = []));
    connection.idleSince = Date.now();
    if (idle.push(connection) > MAX_IDLE) idle.shift()?.socket.destroy();
  }
}
