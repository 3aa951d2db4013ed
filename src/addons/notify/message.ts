/**
 * Combines changes in the health of nodes and deployments into one notification that is small enough for
 * every supported service, such as Slack or ntfy. No I/O.
 */
import { withheld } from "../../model/permissions/redaction.ts";
import { sanitize } from "../../model/sanitize.ts";
import { formatSeverity } from "../../format/health.ts";
import { causeKey, severities, worstOf, type Health, type Severity } from "../../model/problems/health.ts";

/** Only a failure of a deployment or a volume has `serving` and `cause`. */
export interface Item extends Partial<Omit<Health, "blockedBy">> {
  /** Identifies an alert. Its updates and its resolution have the same key. */
  readonly key: string;
  readonly about: "machine" | "deployment" | "volume" | "store" | "fleet";
  readonly name: string;
  readonly state: "unwell" | "well" | "greeting";
  readonly isGone?: true;
  readonly headline: string;
  readonly details: readonly string[];
}

export interface Message {
  /** Unix time in milliseconds. */
  readonly atMs: number;
  readonly title: string;
  /** The worst severity of all items. May be unknown in a stored message. */
  readonly severity?: Severity;
  /** Says whether the affected applications serve. */
  readonly summary?: string;
  /** As many items as fit, with the most severe first. */
  readonly items: readonly Item[];
  /** The number of failures that did not fit. A resolution that did not fit goes into a later message. */
  readonly more: number;
}

/**
 * Size limit of a message's text. Slack allows 3,000 characters in a block, and ntfy turns more than 4,096
 * bytes into an attachment.
 */
const textMaxBytes = 2_700;
/** Resolutions leave this much unused, so that Discord's lower limit never cuts one off. */
const reserveBytes = 800;
const lineMaxBytes = 300;
/** The details of one item share this size, so that a single piece of advice is not cut before its last choice. */
const detailsMaxBytes = 2_100;
const titleMaxBytes = 140;
const detailsMax = 6;

/**
 * Returns the size in bytes after Slack's entity escaping, which is the longest encoding that any service
 * uses.
 */
function sizeOf(text: string): number {
  return Buffer.byteLength(text) + 4 * (text.match(/[&<>]/g)?.length ?? 0);
}

/**
 * Matches the placeholder that the API substitutes for a probe's output or a command line. The add-on gets
 * this placeholder because it has only the viewer role, and removes it from notifications.
 */
const withheldQuote = new RegExp(`:? ?${withheld}`, "g");

/** Sanitizes user-controlled text into one line of at most `maxBytes`. */
function toLine(text: string, maxBytes: number): string {
  const sanitized = sanitize(text).replace(withheldQuote, "");
  if (sizeOf(sanitized) <= maxBytes) return sanitized;
  let kept = "";
  for (const char of sanitized) {
    if (sizeOf(`${kept}${char}…`) > maxBytes) break;
    kept += char;
  }
  return `${kept}…`;
}

export function messageOf(all: readonly Item[], atMs: number, applications?: string): Message {
  const rank = ({ state, about }: Item): number =>
    (state === "unwell" ? 0 : 2) + (about === "machine" ? 0 : 1);
  const items: Item[] = [];
  const summary = applications && toLine(applications, lineMaxBytes);
  let bytesLeft = textMaxBytes - sizeOf(summary ?? "");
  const weight = ({ severity = "ok" }: Item): number => severities.indexOf(severity);
  // The deployment that is a cause comes before those that it affects.
  const order = ({ name, cause }: Item): string => `${causeKey(cause)} ${cause?.name === name ? "" : name}`;
  const sorted = all.toSorted(
    (a, b) => rank(a) - rank(b) || weight(b) - weight(a) || (order(a) < order(b) ? -1 : 1),
  );
  for (const item of sorted) {
    const left = item.details.length - detailsMax;
    const details = [...item.details.slice(0, detailsMax), ...(left > 0 ? [`and ${left} more`] : [])];
    const short = {
      ...item,
      headline: toLine(item.headline, lineMaxBytes),
      details: details.map((one) =>
        toLine(one, Math.min(2 * lineMaxBytes, detailsMaxBytes / details.length)),
      ),
    };
    bytesLeft -= sizeOf(formatItem(short)) + 1;
    if (bytesLeft < (item.state === "well" ? reserveBytes : 0)) break;
    items.push(short);
  }
  const more = sorted.slice(items.length).filter(({ state }) => state === "unwell").length;
  const others = items.length + more > 1 ? `, and ${items.length + more - 1} more` : "";
  const severity = worstOf(all.map((item) => item.severity ?? "ok"));
  const worst = sorted.find((item) => (item.severity ?? "ok") === severity);
  const title = `${toLine(worst ? labelOf(worst) + worst.headline : "", titleMaxBytes - others.length)}${others}`;
  return { atMs, title, severity, ...(summary === undefined ? {} : { summary }), items, more };
}

function labelOf({ severity, serving }: Item): string {
  return severity === undefined || serving === undefined ? "" : `[${formatSeverity({ severity, serving })}] `;
}

function formatItem(item: Item): string {
  return [labelOf(item) + item.headline, ...item.details.map((one) => `  ${one}`)].join("\n");
}

/**
 * Formats the message as text. `dropped` is the number of earlier messages that never reached the receiver.
 */
export function textOf({ summary, items, more }: Message, dropped: number): string {
  return [
    ...(summary === undefined ? [] : [summary]),
    ...items.map(formatItem),
    ...(more > 0 ? [`and ${more} more: muster ps -A lists them`] : []),
    ...(dropped > 0 ? [`earlier messages that could not be delivered: ${dropped}`] : []),
  ].join("\n");
}

/**
 * Returns `textOf`, shortened to `lengthMax` characters. Trailing items are replaced by a count first. If the
 * first item alone is too long, its details are dropped from the end.
 */
export function textWithin(message: Message, dropped: number, lengthMax: number): string {
  const text = textOf(message, dropped);
  const { items, more } = message;
  const [first] = items;
  if (text.length <= lengthMax || first === undefined) return text;
  if (items.length > 1)
    return textWithin({ ...message, items: items.slice(0, -1), more: more + 1 }, dropped, lengthMax);
  if (first.details.length === 0) return text;
  const shorter = { ...first, details: first.details.slice(0, -1) };
  return textWithin({ ...message, items: [shorter] }, dropped, lengthMax);
}
