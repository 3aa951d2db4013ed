/** Samples resource usage, either once or at an interval until interrupted. */
import type { MusterClient } from "../../client/muster-client.ts";
import { sleep } from "../../client/sleep.ts";
import type { TerminalSize } from "../../model/container/exec.ts";
import type { CliContext } from "../terminal/console.ts";
import { ratesBetween, type Rates } from "../../model/usage/usage-rates.ts";
import type { NodeSelection } from "../../model/fleet/listing.ts";
import { noteNextPage } from "../terminal/page-flags.ts";

/** A rate needs two samples. This delay between the first two is enough to compute it. */
const firstPauseMs = 500;

export interface ReadingOptions {
  readonly scope: "fleet" | "node";
  readonly selection?: NodeSelection;
  readonly follow: boolean;
  readonly intervalMs: number;
}

export async function* readRates(
  client: MusterClient,
  context: CliContext,
  { scope, selection, follow, intervalMs }: ReadingOptions,
): AsyncGenerator<Rates> {
  const { interrupted } = context.console;
  let before = await client.usage(scope, selection);
  await noteNextPage(context, before);
  await sleep(Math.min(firstPauseMs, intervalMs), interrupted);
  while (!interrupted.aborted) {
    const after = await client.usage(scope, selection);
    yield ratesBetween(before, after);
    if (!follow) return;
    before = after;
    await sleep(intervalMs, interrupted);
  }
}

/**
 * Returns the escape sequences that overwrite the screen from the top left and clear the rest, which avoids
 * flicker. Lines are truncated, because a wrapped line would push the others down.
 */
export function redraw(text: string, { columns }: TerminalSize): string {
  const lines = text.split("\n").map((line) => line.slice(0, columns - 1));
  return `\u001b[H${lines.join("\u001b[K\n")}\u001b[J`;
}
