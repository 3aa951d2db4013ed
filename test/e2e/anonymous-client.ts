/**
 * Sends requests without credentials and without pause to each machine, over a kept and a new connection in turn.
 * Each line of stdin prints the counts by machine, and the line `reset` also restarts them. A request counts for the
 * period in which it began. This is a separate process because it runs in a lab's network.
 */
import { argv } from "node:process";

const [host = "", ...addresses] = argv.slice(2);
const newCounts = () => addresses.map(() => ({ admitted: 0, refused: 0 }));
let counts = newCounts();

async function send(address: string, index: number): Promise<void> {
  for (let keepalive = true; ; keepalive = !keepalive) {
    const count = counts[index];
    const options = { headers: { host }, keepalive, signal: AbortSignal.timeout(20_000) };
    const text = await fetch(`http://${address}/`, options)
      .then((response) => response.text())
      .catch(() => Bun.sleep(20));
    if (count && text !== undefined) count[text.includes("private page") ? "admitted" : "refused"] += 1;
  }
}

addresses.forEach((address, index) => void send(address, index));
for await (const line of console) {
  console.log(JSON.stringify(counts));
  if (line === "reset") counts = newCounts();
}
process.exit(0);
