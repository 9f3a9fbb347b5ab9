// The application of main.go, with jsonwebtoken, and cookies as Express and Supabase read them.
const crypto = require("node:crypto");
const http = require("node:http");
const querystring = require("node:querystring");
const jwt = require("jsonwebtoken");

const secret = crypto.createSecretKey(Buffer.from(process.argv[2]));

/** @param {http.IncomingMessage} req @returns {string[]} */
function texts(req) {
  const query = querystring.parse(req.url?.split("?")[1] ?? "");
  const cookies = querystring.parse((req.headers.cookie ?? "").replaceAll("+", "%2B"), "; ");
  let cookie = String(cookies.session ?? "");
  for (let i = 0; cookies[`session.${i}`] !== undefined; i++) cookie += cookies[`session.${i}`];
  if (cookie.startsWith("base64-")) cookie = Buffer.from(cookie.slice(7), "base64url").toString();
  if (cookie.startsWith("s:")) cookie = cookie.slice(2, cookie.lastIndexOf("."));
  try {
    cookie = String(JSON.parse(cookie.replace(/^j:/, "")).token);
  } catch {
    // The cookie is no JSON.
  }
  const protocols = req.headers["sec-websocket-protocol"]?.split(",") ?? [];
  return [req.headers.authorization, query.accessToken, query["token[]"], cookie, ...protocols].flat().map(String);
}

/** @param {http.IncomingMessage} req @returns {string} */
function user(req) {
  for (const text of texts(req)) {
    for (const filler of [/Bearer|\s/g, /Acme |"/g, /^Bearer|[^\w.-]/g]) {
      try {
        return String(jwt.verify(text.replace(filler, ""), secret).sub);
      } catch {
        // The next habit may find a token.
      }
    }
  }
  return "";
}

const server = http.createServer((req, res) => res.end(user(req)));
server.listen(0, "127.0.0.1", () => console.log(`127.0.0.1:${server.address().port}`));
