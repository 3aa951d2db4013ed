/**
 * A child process that attaches and detaches as an agent does, and kills itself with SIGKILL before its Nth
 * step. A step is any call to the kernel, the records on disk or nft. Run as `bun fabric-victim.ts OPTIONS N
 * [overlay]`. Prints `survived` if there is no Nth step.
 */
import { EndpointRecords } from "../../src/adapters/fabrics/host/endpoints/endpoint-records.ts";
import type { HostFabricOptions } from "../../src/adapters/fabrics/host/host-fabric.ts";
import { NetlinkSocket } from "../../src/linux/network/netlink.ts";
import { NetworkNamespaces } from "../../src/adapters/fabrics/host/kernel/network-namespace.ts";

import { ManagedTable } from "../../src/adapters/fabrics/host/services/managed-table.ts";
import { serviceAddress } from "../../src/model/network/address.ts";
import { openNetwork } from "./fabric-rig.ts";

const [optionsText = "", deadlyText = "", partText = ""] = process.argv.slice(2);
const options: HostFabricOptions = JSON.parse(optionsText);
let steps = 0;

function step(): void {
  steps += 1;
  if (steps !== Number(deadlyText)) return;
  process.kill(process.pid, "SIGKILL");
  // The signal is delivered on return from a system call, at the latest from the next one.
  for (;;) process.uptime();
}

/** Every call of `name` becomes a step. */
function count<Name extends string>(
  prototype: Record<Name, (...args: never[]) => unknown>,
  name: Name,
): void {
  const original: unknown = Reflect.get(prototype, name);
  if (typeof original !== "function") throw new Error(`${name} is no method`);
  Reflect.set(prototype, name, function counted(this: unknown, ...args: unknown[]): unknown {
    step();
    return Reflect.apply(original, this, args);
  });
}

count(NetlinkSocket.prototype, "change");
count(EndpointRecords.prototype, "put");
count(EndpointRecords.prototype, "delete");
count(ManagedTable.prototype, "write");
count(NetlinkSocket.prototype, "transact");
count(NetworkNamespaces.prototype, "remove");
const { create } = NetworkNamespaces.prototype;
NetworkNamespaces.prototype.create = function counted<T>(path: string, inside: () => T): T {
  step();
  return Reflect.apply(create<T>, this, [
    path,
    () => {
      step();
      const result = inside();
      step();
      return result;
    },
  ]);
};

const port = Number.parseInt(options.key, 16) % 10_000;
const spec = (id: string, last: number) => ({
  id,
  owner: `shop/${id}`,
  ipv6: `fd12:${options.key.slice(0, 4)}:${options.key.slice(4)}::${last}`,
  ports: last === 2 ? [] : [{ container: 80, published: 20_000 + port, protocol: "udp" as const }],
});
const { fabric, overlay } = openNetwork(options, { port: 30_000 + port });
await fabric.attach(spec("a", 1));
await fabric.attach(spec("b", 2));
if (partText === "overlay") {
  const node = options.key.repeat(4);
  const fleetPrefix = `fd${options.key.slice(0, 6)}`;
  await overlay.join({ node, fleetPrefix, block: "10.208.4.0/23" });
  await overlay.setPeers([
    { node: "0".repeat(32), name: "other", address: "fd99::2", block: "10.208.6.0/23" },
  ]);
  const replica = { replica: 0, node, ipv6: spec("a", 1).ipv6, ipv4: "10.208.4.10" };
  const deployment = "a".repeat(32);
  const ipv6 = serviceAddress(fleetPrefix, deployment);
  await overlay.setService({ deployment, name: "shop/a", ipv6, replicas: [replica], ports: [] });
  await fabric.detach("a");
  await fabric.detach("b");
  await overlay.leave();
} else {
  await fabric.detach("a");
  await fabric.attach(spec("c", 3));
  await fabric.detach("b");
  await fabric.detach("c");
}
await fabric.close();
process.stdout.write("survived");
