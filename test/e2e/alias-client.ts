/**
 * `bun alias-client.ts URL [COUNT]` sends COUNT requests, each on its own connection, and prints how often each
 * response or error occurred. Without COUNT, it prints `started` and sends requests until its input ends.
 */
import { sleep } from "bun";

const [url = "", count] = process.argv.slice(2);
let left = Number(count ?? Infinity);
if (count === undefined) {
  console.log("started");
  void Bun.stdin.text().then(() => (left = 0));
}
const counts = new Map<string, number>();
for (; left > 0; left -= 1) {
  const result = await fetch(url, { keepalive: false, proxy: false })
    .then((response) => response.text())
    .catch(String);
  counts.set(result.trim(), (counts.get(result.trim()) ?? 0) + 1);
  if (count === undefined) await sleep(10);
}
console.log(JSON.stringify(Object.fromEntries(counts)));
