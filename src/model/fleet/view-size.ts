/** The view size: the number of neighbours that each node knows, in a fleet with partial views. */
import { ok, refused, type Outcome } from "../outcome.ts";

/** With fewer neighbours, nodes disagree on the five directory nodes of a key. */
const viewSizeMin = 10;
const viewSizeMax = 256;

/** A view size is even, because a node has the same number of neighbours on each side. */
export function isViewSize(size: number): boolean {
  return size % 2 === 0 && size >= viewSizeMin && size <= viewSizeMax;
}

export function parseViewSize(text: string): Outcome<number, string> {
  return /^\d+$/.test(text) && isViewSize(Number(text))
    ? ok(Number(text))
    : refused(`is not an even number from ${viewSizeMin} to ${viewSizeMax}`);
}

/** Returns the reason why a machine with the setting `wanted` cannot be in this fleet, if any. */
export function viewSizeConflict(
  wanted: number | undefined,
  ofFleet: number | undefined,
): string | undefined {
  if (wanted === undefined || wanted === ofFleet) return undefined;
  const created = ofFleet === undefined ? "without a view size" : `with the view size ${ofFleet}`;
  return `this machine has --view-size ${wanted}, but the fleet was created ${created}, which cannot change`;
}

export const webSocketOnlyRefusal =
  "a fleet with --view-size cannot have a machine with only the WebSocket transport; use --transport tls,websocket";
