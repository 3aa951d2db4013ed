/** One message of many items, small enough for every service. Pure. */
import { withheld } from "../../model/rights/withheld.ts";
import { harmless } from "../../model/unseen.ts";

export interface Item {
  readonly about: "machine" | "deployment" | "fleet";
  readonly name: string;
  readonly state: "unwell" | "well" | "greeting";
  readonly headline: string;
  readonly details: readonly string[];
}

export interface Message {
  /** Wall clock, milliseconds since 1970. */
  readonly atMs: number;
  readonly title: string;
  /** The gravest first, and as many as fit. */
  readonly items: readonly Item[];
  /** How many did not fit. */
  readonly more: number;
}

/** Slack takes 3,000 characters in a block, and ntfy makes an attachment of more than 4,096 bytes. */
const textMaxBytes = 2_700;
const lineMaxBytes = 300;
const titleMaxBytes = 140;
const detailsMax = 6;

/** With Slack's entities, which are the longest form that a text takes. */
function sizeOf(text: string): number {
  return Buffer.byteLength(text) + 4 * (text.match(/[&<>]/g)?.length ?? 0);
}

/** The add-on is a viewer, so the API has this word in place of a probe's output or a command. */
const withheldQuote = new RegExp(`:? ?${withheld}`, "g");

/** One line, whatever a user has put into it. */
function line(text: string, maxBytes: number): string {
  const whole = harmless(text).replace(withheldQuote, "");
  if (sizeOf(whole) <= maxBytes) return whole;
  let kept = "";
  for (const char of whole) {
    if (sizeOf(`${kept}${char}…`) > maxBytes) break;
    kept += char;
  }
  return `${kept}…`;
}

export function messageOf(all: readonly Item[], atMs: number): Message {
  const rank = ({ state, about }: Item): number =>
    (state === "unwell" ? 0 : 2) + (about === "machine" ? 0 : 1);
  const items: Item[] = [];
  let room = textMaxBytes;
  for (const item of all.toSorted((a, b) => rank(a) - rank(b) || (a.name < b.name ? -1 : 1))) {
    const left = item.details.length - detailsMax;
    const details = [...item.details.slice(0, detailsMax), ...(left > 0 ? [`and ${left} more`] : [])];
    const short = {
      ...item,
      headline: line(item.headline, lineMaxBytes),
      details: details.map((one) => line(one, lineMaxBytes)),
    };
    room -= sizeOf(wordsOf(short)) + 1;
    if (room < 0) break;
    items.push(short);
  }
  const others = all.length > 1 ? `, and ${all.length - 1} more` : "";
  const title = `${line(items[0]?.headline ?? "", titleMaxBytes - others.length)}${others}`;
  return { atMs, title, items, more: all.length - items.length };
}

function wordsOf({ headline, details }: Item): string {
  return [headline, ...details.map((one) => `  ${one}`)].join("\n");
}

/** `dropped`: so many messages before this one never reached the receiver. */
export function textOf({ items, more }: Message, dropped: number): string {
  return [
    ...items.map(wordsOf),
    ...(more > 0 ? [`and ${more} more: muster ps -A lists them`] : []),
    ...(dropped > 0 ? [`earlier messages that did not get here: ${dropped}`] : []),
  ].join("\n");
}

/** Returns `textOf` in at most `lengthMax` characters: the last items are counted, and then the only one loses details. */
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
