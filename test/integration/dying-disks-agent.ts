/**
 * Calls one method of the real replicated disks, and kills itself after a given number of steps. A step is a
 * started program, a monitor command or a signal. Arguments: the root, the steps, the method, and JSON.
 */
import { Socket } from "node:net";
import { QemuDisks } from "../../src/adapters/replicated-disks/qemu/qemu-disks.ts";

const [root = "", steps = "", method = "", json = ""] = process.argv.slice(2);
const kill = process.kill.bind(process);
let remaining = Number(steps);

for (const [owner, name] of [
  [Bun, "spawn"],
  [Socket.prototype, "write"],
  [process, "kill"],
] as const) {
  const counted = new Proxy(Reflect.get(owner, name), {
    apply: (original, self, args) => {
      const result: unknown = Reflect.apply(original, self, args);
      if (--remaining === 0) kill(process.pid, "SIGKILL");
      return result;
    },
  });
  Reflect.set(owner, name, counted);
}

const disks = new QemuDisks({ root });
// An array among the arguments stands for a map.
const args = (JSON.parse(json) as unknown[]).map((one) => (Array.isArray(one) ? new Map(one) : one));
if (method === "snapshot")
  args.push({ scratch: args.pop(), signal: new AbortController().signal, progress() {}, captured() {} });
await Reflect.apply(Reflect.get(disks, method), disks, args);
