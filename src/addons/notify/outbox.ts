/**
 * The notify add-on's queue of undelivered messages. The queue is plain data, so that it can be saved in the
 * add-on's store and survive a failover.
 */
import type { Message } from "./message.ts";

export interface Outbox {
  /** The pending messages with their remaining receivers, oldest first. */
  readonly letters: readonly { readonly message: Message; readonly to: readonly string[] }[];
  /**
   * For each receiver, the number of messages dropped since its last successful delivery. A receiver without
   * an entry is new, and gets a test message.
   */
  readonly dropped: Readonly<Record<string, number>>;
}

/**
 * Size limit of the queue. The record of reported problems (`Ledger`) is saved in the same store value, and
 * needs the remaining space.
 */
const lettersMaxBytes = 48 * 1024;

/** Returns the outbox with the message added. The oldest messages are dropped if the queue is full. */
export function enqueue(outbox: Outbox, message: Message, to: readonly string[]): Outbox {
  const letters = [...outbox.letters, { message, to }];
  const dropped = { ...Object.fromEntries(to.map((one) => [one, 0])), ...outbox.dropped };
  while (Buffer.byteLength(JSON.stringify(letters)) > lettersMaxBytes)
    for (const one of letters.shift()?.to ?? []) dropped[one] = (dropped[one] ?? 0) + 1;
  return { letters, dropped };
}

/** Returns the queue with only those deliveries for which `isPending` returns true. */
function filterDeliveries({ letters }: Outbox, isPending: (receiver: string, message: Message) => boolean) {
  const left = letters.map(({ message, to }) => ({
    message,
    to: to.filter((one) => isPending(one, message)),
  }));
  return left.filter(({ to }) => to.length > 0);
}

/**
 * Returns the outbox without this delivery. `change` is added to the receiver's count of dropped messages.
 */
export function dequeue(outbox: Outbox, receiver: string, message: Message, change: number): Outbox {
  const letters = filterDeliveries(outbox, (one, other) => one !== receiver || other !== message);
  return { letters, dropped: { ...outbox.dropped, [receiver]: (outbox.dropped[receiver] ?? 0) + change } };
}

/** Returns the outbox without the receivers that are no longer configured. */
export function onlyFor(outbox: Outbox, receivers: readonly string[]): Outbox {
  const dropped = Object.entries(outbox.dropped).filter(([one]) => receivers.includes(one));
  return {
    letters: filterDeliveries(outbox, (one) => receivers.includes(one)),
    dropped: Object.fromEntries(dropped),
  };
}
