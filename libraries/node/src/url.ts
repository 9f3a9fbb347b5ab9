// The format is in "revokd url --help". The text is a secret, so no error quotes a part of it.

export const DEFAULT_URL = 'http://127.0.0.1:7950';
export const MAX_URL = 32 << 10;

export interface Address {
  /** Without brackets. */
  readonly host: string;
  readonly port: number;
  /** As in a URL. */
  readonly text: string;
  /** It is the default, because no URL is set. */
  readonly assumed?: boolean;
}

export interface NodeUrl {
  readonly tls: boolean;
  readonly addresses: readonly Address[];
  readonly token: string;
  /** Certificates in PEM. */
  readonly authorities: readonly string[];
}

/** Removes the blanks and quotes around a setting. */
export function unquote(text = ''): string {
  return text
    .trim()
    .replace(/^(["'])(.*)\1$/s, '$2')
    .trim();
}

export function parseUrl(setting: string): NodeUrl {
  if (setting.length > MAX_URL) refuse('too large: at most 32 KiB');
  const text = unquote(setting);
  if (/\s/.test(text)) refuse('want one line without blanks; it may have been wrapped when it was copied');
  const parts = /^(https?):\/\/(?:([^@?]*)@)?([^?]*?)\/?(?:\?(.*))?$/i.exec(text);
  if (!parts) refuse(`must begin with http:// or https://, as in ${DEFAULT_URL}`);
  const [, scheme = '', user, hosts = '', query] = parts;
  const tls = scheme.toLowerCase() === 'https';
  const list = hosts.split(',').map(parseAddress);
  if (list.length > 64) refuse('at most 64 addresses');
  const addresses = [...new Map(list.map((address) => [address.text, address])).values()];
  const token = user === undefined ? '' : parseToken(user.slice(user.indexOf(':') + 1));
  if (token && !tls && !addresses.every(isLoopback)) {
    refuse('a token can be sent only with TLS or to a loopback address');
  }
  if (query !== undefined && !/^ca=[^&]*$/.test(query)) refuse('the only parameter is ca');
  if (query !== undefined && !tls) refuse('http has no TLS, so it takes no ca');
  return { tls, addresses, token, authorities: query?.slice(3).split(',').map(parseAuthority) ?? [] };
}

function refuse(why: string): never {
  throw new TypeError(`REVOKD_URL: ${why}`);
}

function parseToken(encoded: string): string {
  const token = encoded.replace(/%([\da-f]{2})/gi, (_, hex: string) => String.fromCharCode(parseInt(hex, 16)));
  if (!/^[\w.~+/=-]{1,256}$/.test(token)) refuse('the token before the @ has up to 256 letters, digits and -._~+/=');
  return token;
}

function parseAddress(text: string, index: number): Address {
  const [, ip, name, digits = '7950'] =
    /^(?:\[([\da-f.]*:[\da-f:.]+)\]|(\w[\w.-]{0,252}))(?::(\d+))?$/i.exec(text) ?? [];
  const host = ip ?? name;
  const port = Number(digits);
  // A URL that was cut off before its @ must not send the token to a resolver.
  if (host === undefined || host.startsWith('rvk_') || port < 1 || port > 65535) {
    refuse(`address ${index + 1}: want host:port or [IPv6]:port, without a scheme or a path`);
  }
  return { host, port, text: `${ip ? `[${ip}]` : host}:${port}` };
}

function isLoopback({ host }: Address): boolean {
  return /^(localhost|::1|127(\.(25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)){3})$/i.test(host);
}

function parseAuthority(text: string): string {
  const base64 = text.replace(/=+$/, '').replaceAll('-', '+').replaceAll('_', '/');
  const der = /^[a-z\d+/]+$/i.test(base64) && base64.length % 4 !== 1 ? atob(base64) : '';
  // A certificate is a sequence that states its length in two bytes.
  if (!der.startsWith('\x30\x82') || der.length !== 4 + der.charCodeAt(2) * 256 + der.charCodeAt(3)) {
    refuse('ca: want the certificate of an authority in base64url; is the URL cut off?');
  }
  return `-----BEGIN CERTIFICATE-----\n${btoa(der).replace(/.{1,64}/g, '$&\n')}-----END CERTIFICATE-----\n`;
}
