// Sends POST requests on new connections, without retries, and prints the result of each as a JSON list.
// The input is a JSON list of `{ atMs, host, port, name }`, where `name` is the Host header.
import { request } from "node:http";

function send({ host, port, name }) {
  return new Promise((resolve) => {
    const fail = (reason) => resolve(`${new Date().toISOString()} ${name} at ${host}:${port}: ${reason}`);
    const options = { host, port, method: "POST", headers: { host: name }, agent: false };
    request({ ...options, signal: AbortSignal.timeout(100_000) }, async (response) => {
      const text = await Array.fromAsync(response).then((chunks) => chunks.join(""), String);
      if (text.includes('"body":"ping"')) resolve("ok");
      else fail(`${response.statusCode} ${text.slice(0, 80)}`);
    })
      .on("error", fail)
      .end("ping");
  });
}

const planned = JSON.parse(await Bun.stdin.text());
process.stdout.write(
  JSON.stringify(await Promise.all(planned.map((one) => Bun.sleep(one.atMs).then(() => send(one))))),
);
