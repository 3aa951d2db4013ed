/**
 * The end of an endpoint in the kernel. A namespace is removed by letting go of its file: the kernel then takes the links away by itself;
 * asked to delete one, it blocks the caller for some 40 ms. Where a process still holds the namespace, `ip link delete` runs as a program.
 */
import { runProgram } from "../../../../linux/run-program.ts";
import { type Clock, pause } from "../../../../ports/clock.ts";
import type { EndpointRecord } from "./endpoint-records.ts";
import type { Ground } from "../ground.ts";

/** How long the kernel may take to end a namespace by itself; after that its link is removed by force. */
const linkGoneTimeoutMs = 100;
const deleteTimeoutMs = 30_000;
const pollMinMs = 2;
const pollMaxMs = 32;

/** Takes everything but the record away, the namespace also when the table cannot be changed. */
export async function removeEndpoint(record: EndpointRecord, ground: Ground, clock: Clock): Promise<void> {
  const { machine, namespaces, space, table, wiring } = ground;
  try {
    await table.withdraw(record);
  } finally {
    namespaces.remove(record.networkNamespace);
    wiring.unroute(record);
  }
  // With its namespace the other end of the link goes, and with the link its addresses and routes.
  const deadline = clock.now() + linkGoneTimeoutMs;
  for (let pauseMs = pollMinMs; wiring.hasLink(record.id); pauseMs *= 2) {
    if (clock.now() >= deadline) {
      const link = wiring.linkName(record.id);
      const remove = (): Promise<void> => deleteLink(link, () => !wiring.hasLink(record.id));
      return machine.link(link) === undefined ? space.within(remove) : remove();
    }
    await pause(clock, Math.min(pauseMs, pollMaxMs));
  }
}

async function deleteLink(link: string, isGone: () => boolean): Promise<void> {
  const { exitCode, stderr } = await runProgram(["ip", "link", "delete", link], {
    timeoutMs: deleteTimeoutMs,
  });
  if (exitCode !== 0 && !isGone()) throw new Error(`delete link ${link}: ${stderr.trim()}`);
}
