/** Checks that an agent answers each write by the deadline, and that the deadline hides no step that hangs. */
import { writeDeadlineMs } from "../../src/api/writes.ts";
import { pause } from "../../src/ports/clock.ts";
import type { SimulatedNode, World } from "../world/world.ts";

const pollMs = 100;

/**
 * Watches a request that `node` has just received, and adds a violation to the world's failures. Resolves once
 * the request has ended, its agent has died, or the check has failed. Times are measured on the node's clock.
 */
export async function checkDeadline(
  world: World,
  { agent, clock, life }: SimulatedNode,
  requestId: string,
  response: Promise<unknown>,
): Promise<void> {
  const startedAt = clock.now();
  const answered = new AbortController();
  void Promise.allSettled([response]).then(() => answered.abort());
  await pause(clock, writeDeadlineMs + (world.options.timersLateMs ?? 0) + 1, answered.signal);
  if (clock.now() < startedAt + writeDeadlineMs) return;
  while (life.isStopped && !life.isOver) await pause(clock, pollMs);
  if (life.isOver) return;
  if (!answered.signal.aborted)
    return void world.failures.push(`request ${requestId} was not answered by its deadline`);
  world.trace(`request ${requestId} reached its deadline`);
  let leftMs = writeDeadlineMs;
  while (!life.isOver && (agent?.writes.oldestStartedAt ?? Infinity) <= startedAt) {
    if (leftMs <= 0) return void world.failures.push(`a step of request ${requestId} hangs`);
    if (!life.isStopped) leftMs -= pollMs;
    await pause(clock, pollMs);
  }
}
