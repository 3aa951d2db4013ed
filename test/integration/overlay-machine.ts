/**
 * A child process that runs one machine's fabric and overlay in the network namespace where it starts. It
 * reads one call per line, `{ "on": "fabric", "holds" or "overlay", "call": NAME, "with": ARGUMENTS }`, and responds
 * with one line each. Run as `bun overlay-machine.ts KEY STATE_PATH [ENCRYPTION]`.
 */
import { createInterface } from "node:readline";
import { hostFabricDefaults } from "../../src/adapters/fabrics/host/host-fabric.ts";
import { openNetwork, quiet } from "./fabric-rig.ts";

const [key = "", statePath = "", encryption = "auto"] = process.argv.slice(2);
const log = { ...quiet, error: console.error, warn: console.error };
const options = { ...hostFabricDefaults, key, statePath, closedPorts: [7440], resolverPath: "/dev/null" };
const { fabric, overlay } = openNetwork(options, {
  log,
  encryption: encryption === "on" || encryption === "off" ? encryption : "auto",
});

for await (const line of createInterface({ input: process.stdin })) {
  const request: { on: "fabric" | "holds" | "overlay"; call: string; with: readonly unknown[] } =
    JSON.parse(line);
  const target = { fabric, holds: fabric.holds, overlay }[request.on];
  const method: unknown = Reflect.get(target, request.call);
  if (typeof method !== "function") throw new Error(`no call ${request.call}`);
  const answer: unknown = await Reflect.apply(method, target, request.with);
  process.stdout.write(`${JSON.stringify(answer ?? null)}\n`);
}
