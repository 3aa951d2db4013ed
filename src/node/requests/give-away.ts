/** What a node does first that leaves the fleet: it waits until its replicas serve elsewhere, as far as others take them. */
import { canOverlap } from "../../model/template.ts";
import { type Clock, pause } from "../../ports/clock.ts";
import type { Book } from "../promises/book.ts";

/** So long it waits for the next one: pulling an image takes a while, and where there is no room nothing comes of it. */
const patienceMs = 10_000;
const lookPauseMs = 50;

export async function giveAway({
  clock,
  book,
}: {
  readonly clock: Clock;
  readonly book: Pick<Book, "entries">;
}): Promise<void> {
  const serving = (): number =>
    book.entries().filter(({ terms, report }) => report.ready && canOverlap(terms.template)).length;
  let left = serving();
  let until = clock.now() + patienceMs;
  while (left > 0 && clock.now() < until) {
    await pause(clock, lookPauseMs);
    const now = serving();
    if (now < left) until = clock.now() + patienceMs;
    left = now;
  }
}
