// post.mjs fetch|http|chunked URL BODY...: posts each body, and prints the answers.
import http from "node:http";
import { text } from "node:stream/consumers";

const [way, url, ...bodies] = process.argv.slice(2);
const options = { method: "POST", headers: { "content-type": "application/json" } };
const agent = new http.Agent({ keepAlive: true, maxSockets: 1 });

function byHTTP(body) {
  return new Promise((resolve, reject) => {
    const request = http.request(url, { ...options, agent }, resolve).on("error", reject);
    if (way === "chunked") request.write(body);
    request.end(way === "chunked" ? undefined : body);
  });
}

for (const body of bodies) {
  console.log(way === "fetch" ? await (await fetch(url, { ...options, body })).text() : await text(await byHTTP(body)));
}
agent.destroy();
