/**
 * A child process that creates a container and reports it, and may be killed at any moment. Arguments:
 * options, layer, ID and spec overrides.
 */
import { ociRuntime, type OciRuntimeOptions } from "../../src/adapters/runtimes/oci/oci-runtime.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import type { ContainerSpec } from "../../src/ports/container-runtime.ts";
import { silentLogger } from "./oci-rig.ts";

const [options = "{}", layer = "", id = "", changes = "{}"] = process.argv.slice(2);
const parsed: OciRuntimeOptions = JSON.parse(options);
const others: Partial<ContainerSpec> = JSON.parse(changes);
const runtime = ociRuntime({ clock: new SystemClock(), log: silentLogger }, parsed);
await runtime.list();
console.log("ready");
await runtime.create({
  id,
  labels: {},
  layers: [layer],
  args: ["/bin/sleep", "100000"],
  env: [],
  workingDirectory: "/",
  user: "",
  hostname: "victim",
  cpuMillis: 0,
  memoryBytes: 0,
  ...others,
});
await runtime.start(id);
// Stay alive until killed, so that the parent never finds a process that has already exited.
setInterval(() => {}, 60_000);
