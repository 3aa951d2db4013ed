/**
 * Removal of an endpoint's kernel state. Releasing the namespace file makes the kernel delete the veth pair
 * asynchronously, whereas deleting a link through netlink blocks the caller for about 40 ms. If a process
 * still holds the namespace, `ip link delete` runs as a child process.
 */
import { runProgram } from "../../../../linux/run-program.ts";
import { type Clock, pause } from "../../../../ports/clock.ts";
import type { EndpointRecord } from "./endpoint-records.ts";
import type { KernelHandles } from "../kernel-handles.ts";

/**
 * Time allowed for the kernel to destroy a network namespace, after which the veth pair is deleted
 * explicitly.
 */
const linkGoneTimeoutMs = 100;
const deleteTimeoutMs = 30_000;
const pollMinMs = 2;
const pollMaxMs = 32;

/**
 * Removes an endpoint's nftables entries, namespace, routes and veth pair, but not its on-disk record. The
 * namespace is removed even if the nftables update fails.
 */
export async function removeEndpoint(
  record: EndpointRecord,
  kernel: KernelHandles,
  clock: Clock,
): Promise<void> {
  const { namespaces, space, table, wiring } = kernel;
  try {
    await table.withdraw(record);
  } finally {
    namespaces.remove(record.networkNamespace);
    wiring.unroute(record);
  }
  // Destroying the namespace deletes the veth pair, along with its addresses and routes.
  const deadline = clock.now() + linkGoneTimeoutMs;
  for (let pauseMs = pollMinMs; wiring.hasLink(record.id); pauseMs *= 2) {
    if (clock.now() >= deadline) {
      const link = wiring.linkName(record.id);
      return space.within(() => deleteLink(link, () => !wiring.hasLink(record.id)));
    }
    await pause(clock, Math.min(pauseMs, pollMaxMs));
  }
}

async function deleteLink(link: string, isGone: () => boolean): Promise<void> {
  const { exitCode, stderr } = await runProgram(["ip", "link", "delete", link], {
    timeoutMs: deleteTimeoutMs,
  });
  if (exitCode !== 0 && !isGone())
    throw new Error(`cannot delete the network interface ${link}: ${stderr.trim()}`);
}
