import { MemoryFabric, MemoryNetwork } from "../../src/adapters/fabrics/memory-fabric.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { runHoldsSuite } from "./holds-suite.ts";

runHoldsSuite("memory", async () => {
  const ports = { network: new MemoryNetwork(), clock: new SystemClock() };
  let fabric = new MemoryFabric(ports);
  return {
    fabric,
    reopen: () => (fabric = new MemoryFabric(ports)),
    connect: ({ id }, onDelivered) => ports.network.connect(id, onDelivered),
    dispose: () => fabric.close(),
  };
});
