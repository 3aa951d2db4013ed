/** The messages that receivers are still owed. Pure, and plain data: the store keeps it for a successor. */
import type { Message } from "./message.ts";

export interface Outbox {
  /** Oldest first. */
  readonly letters: readonly { readonly message: Message; readonly to: readonly string[] }[];
  /** Of each receiver that was greeted: the messages that it has missed since the last one that it took. */
  readonly dropped: Readonly<Record<string, number>>;
}

/** A value of a store has room for the ledger beside so much. */
const lettersMaxBytes = 48 * 1024;

/** The oldest letters make room. */
export function posted(outbox: Outbox, message: Message, to: readonly string[]): Outbox {
  const letters = [...outbox.letters, { message, to }];
  const dropped = { ...Object.fromEntries(to.map((one) => [one, 0])), ...outbox.dropped };
  while (Buffer.byteLength(JSON.stringify(letters)) > lettersMaxBytes)
    for (const one of letters.shift()?.to ?? []) dropped[one] = (dropped[one] ?? 0) + 1;
  return { letters, dropped };
}

/** Each letter keeps the receivers of which `isOwed` holds. */
function owed({ letters }: Outbox, isOwed: (receiver: string, message: Message) => boolean) {
  const left = letters.map(({ message, to }) => ({ message, to: to.filter((one) => isOwed(one, message)) }));
  return left.filter(({ to }) => to.length > 0);
}

/** `change` is added to the receiver's count of missed messages. */
export function settled(outbox: Outbox, receiver: string, message: Message, change: number): Outbox {
  const letters = owed(outbox, (one, other) => one !== receiver || other !== message);
  return { letters, dropped: { ...outbox.dropped, [receiver]: (outbox.dropped[receiver] ?? 0) + change } };
}

/** Without the receivers that are gone. */
export function onlyFor(outbox: Outbox, receivers: readonly string[]): Outbox {
  const dropped = Object.entries(outbox.dropped).filter(([one]) => receivers.includes(one));
  return { letters: owed(outbox, (one) => receivers.includes(one)), dropped: Object.fromEntries(dropped) };
}
