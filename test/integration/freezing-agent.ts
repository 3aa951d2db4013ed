/** Stands in for an agent that dies or hangs during a timed freeze. The arguments are the runtime's options and the limit. */
import { ociRuntime } from "../../src/adapters/runtimes/oci/oci-runtime.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { silentLogger } from "./oci-rig.ts";

const [options = "", limitMs] = process.argv.slice(2);
const runtime = ociRuntime({ clock: new SystemClock(), log: silentLogger }, JSON.parse(options));
const freeze = await runtime.freezeFor("one-0", Number(limitMs), new AbortController().signal);
process.kill(process.pid, "SIGSTOP");
console.log(await freeze.end());
await runtime.close();
