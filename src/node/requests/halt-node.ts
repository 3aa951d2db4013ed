/** What a node does before its machine goes off: it stays a member and keeps its promises, and its containers end in their own way. */
import type { BookView } from "../../core/keeper/messages.ts";
import { keeperDefaults } from "../../core/keeper/options.ts";
import type { NodeId } from "../../model/ids.ts";
import { haltCause } from "../../model/promise.ts";
import { pause } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { takeOutAll, type TakeOutPorts } from "./take-out-all.ts";
import type { Book } from "../promises/book.ts";

export interface HaltPorts extends TakeOutPorts {
  readonly logger: Logger;
  readonly book: Book;
}

const lookPauseMs = 50;
const marginMs = 10_000;

export async function haltNode(ports: HaltPorts, self: NodeId): Promise<void> {
  const { book, clock, logger } = ports;
  logger.info("stopping all containers: the machine goes off");
  await takeOutAll(ports, self, haltCause);
  book.halt();
  const over = new AbortController();
  const halted = async (): Promise<boolean> => {
    while (!over.signal.aborted && !(await book.isHalted())) await pause(clock, lookPauseMs, over.signal);
    return true;
  };
  // A store that takes no writes, or a process that cannot be killed, must not keep the machine up.
  const isHalted = await Promise.race([halted(), pause(clock, longestMs(book.entries()), over.signal)]);
  over.abort();
  if (isHalted !== true) logger.warn("some containers have not ended in their time");
}

/** Containers of a replica end one after the other, and only so many hooks run at a time. */
function longestMs(entries: readonly BookView[]): number {
  const { stopGraceMs, killGraceMs, stepsMax } = keeperDefaults;
  const templates = entries.map(({ terms }) => terms.template);
  const spans = templates.map(
    ({ containers, stopTimeoutMs }) => containers.length * (stopTimeoutMs + stopGraceMs + killGraceMs),
  );
  const hooked = templates.filter(({ containers }) =>
    containers.some(({ preStop }) => preStop !== undefined),
  );
  return Math.max(0, ...spans) * Math.max(1, Math.ceil(hooked.length / stepsMax)) + marginMs;
}
