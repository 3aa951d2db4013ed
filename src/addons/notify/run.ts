/**
 * The main loop of the notify add-on. Separate loops watch the fleet, deliver to each receiver and save the
 * state, so that no loop blocks another.
 */
import { createHash } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { ProblemReporter, type ProgramProblem } from "../../client/problem-reporter.ts";
import { StorePoller } from "../../client/queries/store-poller.ts";
import { sleep } from "../../client/sleep.ts";
import { narrowedTo, watchFleet } from "../../client/streams/watch-fleet.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { RunContext } from "../addon.ts";
import { onlyFor, enqueue, dequeue, type Outbox } from "./outbox.ts";
import { eventsKept, FleetState } from "./fleet-state.ts";
import { postOf, verdictOf, type WebhookResponse, type Post, type Receiver } from "./services.ts";
import { Notifier, type Ledger, type Timing } from "./notifier.ts";
import { pollStoppedBackups } from "./stopped-backups.ts";

export interface Settings extends Timing {
  readonly receivers: readonly Receiver[];
  readonly namespaces: readonly string[] | undefined;
}

interface SavedState {
  /** The problems that were already reported. Absent if the store could not be read. */
  readonly ledger?: Ledger;
  readonly outbox: Outbox;
}

/** The store key of the saved state. An incompatible format must use a new key. */
const key = "told.1";
const requestTimeoutMs = 10_000;
const pollIntervalMs = 100;
/**
 * Number of consecutive failures after which a receiver is reported as a problem. With the backoff, that many
 * attempts take at least 7 s.
 */
const failuresReported = 4;
/**
 * How far back to report node deaths if the saved state is unreadable. A recent death may be reported twice,
 * but is not missed.
 */
const lookBackMs = 600_000;

export async function notify(running: RunContext, settings: Settings): Promise<void> {
  const { client, self, log } = running;
  const failed = new AbortController();
  const signal = AbortSignal.any([running.signal, failed.signal]);
  const pause = (ms: number): Promise<void> => sleep(ms, signal);
  const receivers = new Map(settings.receivers.map((one) => [idOf(one), one]));
  const ids = [...receivers.keys()];
  const saved = await loadState(running);
  /**
   * Created at the watch's first heartbeat, which carries the agent's clock. The notifier needs that clock
   * because it compares its own times with event timestamps.
   */
  let notifier: Notifier | undefined;
  let outbox = onlyFor(saved?.outbox ?? { letters: [], dropped: {} }, ids);

  const reportReceiver = receiverReporter(new ProblemReporter(client, { signal, log }));
  const state = new FleetState(settings.namespaces);
  async function watch(): Promise<void> {
    const stores = new StorePoller({ client, watched: settings.namespaces }, (line) => state.apply(line));
    const request = { kinds: ["deployment", "node", "event"], tail: eventsKept } as const;
    for await (const line of watchFleet(client, narrowedTo(settings.namespaces, request), { signal })) {
      state.apply(line);
      stores.handle(line);
      if (state.unsure === undefined || !("beat" in line)) continue;
      const isFirst = notifier === undefined && saved === undefined;
      notifier ??= new Notifier(
        saved?.ledger ?? { sinceMs: line.beat - (isFirst ? 0 : lookBackMs), told: {} },
        settings,
      );
      const newReceivers = ids.filter((id) => outbox.dropped[id] === undefined);
      const message =
        newReceivers.length > 0
          ? notifier.greeting(state, line.beat, isFirst)
          : notifier.step(state, line.beat);
      if (message === undefined) continue;
      outbox = enqueue(outbox, message, newReceivers.length > 0 ? newReceivers : ids);
      log(message.title);
    }
  }

  async function deliver(id: string, receiver: Receiver): Promise<void> {
    for (let failures = 0; !signal.aborted;) {
      const { message } = outbox.letters.find(({ to }) => to.includes(id)) ?? {};
      if (message === undefined) {
        await pause(pollIntervalMs);
        continue;
      }
      const dropped = outbox.dropped[id] ?? 0;
      const response = await send(postOf(receiver, message, dropped), signal);
      const verdict = verdictOf(response, failures, Date.now());
      if (typeof verdict === "number") {
        if (!signal.aborted)
          log(`${receiver.service} ${response.text}; retrying in ${Math.ceil(verdict / 1_000)} s`);
        failures += 1;
        if (failures >= failuresReported) reportReceiver(receiver, response.text);
      } else {
        if (verdict === "refused") log(`${receiver.service} ${response.text}; the message is dropped`);
        else if (failures > 0) log(`${receiver.service} accepts messages again`);
        reportReceiver(receiver, verdict === "refused" ? response.text : undefined);
        outbox = dequeue(outbox, id, message, verdict === "taken" ? -dropped : 1);
        failures = 0;
      }
      // Slack accepts one message per second.
      await pause(typeof verdict === "number" ? verdict : 1_000);
    }
  }

  let lastSaved = JSON.stringify(saved);
  let lastPoll = state.stores;
  let isRefused = false;
  const serialize = (): string => JSON.stringify({ ledger: notifier?.ledger, outbox });
  async function saveState(): Promise<void> {
    // The poll of the stores has woken this store too, so a read costs little.
    if (notifier === undefined || (serialize() === lastSaved && lastPoll === state.stores)) return;
    lastPoll = state.stores;
    try {
      // The store may have been unreadable at the start, or another replica may have written to it since.
      const stored = await readState(running, false);
      if (stored?.ledger !== undefined && JSON.stringify(stored) !== lastSaved) notifier.merge(stored.ledger);
      const text = serialize();
      if (text !== JSON.stringify(stored)) await client.stores.put(self, key, text);
      if (isRefused) log("the store is writable again");
      [lastSaved, isRefused] = [text, false];
    } catch (error) {
      if (!isRefused)
        log(`cannot write to the store, so messages may be repeated after a restart: ${errorMessage(error)}`);
      isRefused = true;
    }
  }
  async function saveLoop(): Promise<void> {
    while (!signal.aborted) await saveState().then(() => pause(isRefused ? 2_000 : pollIntervalMs));
    await saveState();
  }

  const saving = saveLoop();
  try {
    await Promise.all([
      watch(),
      pollStoppedBackups(client, state, signal),
      ...[...receivers].map(([id, one]) => deliver(id, one)),
    ]);
  } finally {
    failed.abort();
    await Promise.race([saving, delay(2_000, undefined, { ref: false })]);
  }
}

/** Returns a function that reports why a receiver gets no messages. An undefined cause clears the problem. */
function receiverReporter(
  reporter: ProblemReporter,
): (receiver: Receiver, cause: string | undefined) => void {
  const problems = new Map<string, ProgramProblem>();
  return ({ service }, cause) => {
    const next = `check the receiver and the add-on's ${service} parameter`;
    if (cause === undefined) problems.delete(service);
    else
      problems.set(service, { id: service, message: `cannot send notifications: ${service} ${cause}`, next });
    reporter.report([...problems.values()]);
  };
}

/** Returns the receiver's ID. A changed URL counts as a new receiver, which gets a test message. */
function idOf({ service, url }: Receiver): string {
  return `${service}-${createHash("sha256").update(url).digest("hex").slice(0, 6)}`;
}

/**
 * Loads the saved state, or returns undefined on the first start. A stale read is accepted because the store
 * may have no leader yet: this replica may be the replacement for one on a dead node, where the store's
 * leader also ran.
 */
async function loadState(running: RunContext, tries = 3): Promise<SavedState | undefined> {
  return readState(running, true).catch((error: unknown) => {
    if (tries > 1 && !running.signal.aborted) return sleep(1_000).then(() => loadState(running, tries - 1));
    running.log(`cannot read the store, so all current problems are reported again: ${errorMessage(error)}`);
    return { outbox: { letters: [], dropped: {} } };
  });
}

/** A value that is no JSON counts as absent, so that the next save replaces it. */
async function readState({ client, self }: RunContext, stale: boolean): Promise<SavedState | undefined> {
  const value = await client.stores.get(self, key, { stale });
  return (
    value && (new Response(value.bytes).json().catch(() => undefined) as Promise<SavedState | undefined>)
  );
}

/**
 * Sends one request. The returned description has only a status or error code, because an error message or
 * response body may contain the secret URL.
 */
async function send(
  { url, headers, body }: Post,
  stop: AbortSignal,
): Promise<WebhookResponse & { readonly text: string }> {
  const timeout = AbortSignal.timeout(requestTimeoutMs);
  try {
    // Following a redirect could send the token to another server, or turn the POST into a GET.
    const response = await fetch(url, {
      method: "POST",
      headers,
      body,
      redirect: "manual",
      signal: AbortSignal.any([stop, timeout]),
    });
    await response.body?.cancel().catch(() => {});
    const { status } = response;
    const advice = status >= 300 && status < 500 && status !== 429 ? ": check its URL and token" : "";
    return { status, retryAfter: response.headers.get("retry-after"), text: `returned ${status}${advice}` };
  } catch (error) {
    const code = error instanceof Error && "code" in error ? String(error.code) : "";
    const why = /^[A-Za-z_]+$/.test(code) ? ` (${code})` : "";
    return {
      text: timeout.aborted
        ? `did not respond within ${requestTimeoutMs / 1_000} s`
        : `cannot be reached${why}`,
    };
  }
}
