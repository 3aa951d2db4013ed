/**
 * The main loop of the notify add-on. The watch, each receiver and the store have separate loops, so that
 * none blocks another.
 */
import { createHash } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { ProblemReporter, type ProgramProblem } from "../../client/problem-reporter.ts";
import { sleep } from "../../client/sleep.ts";
import { watchFleet } from "../../client/watch-fleet.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { Running } from "../shipped.ts";
import { onlyFor, posted, settled, type Outbox } from "./outbox.ts";
import { linesKept, FleetState } from "./picture.ts";
import { postOf, verdictOf, type Answer, type Post, type Receiver } from "./services.ts";
import { Teller, type Ledger, type Pace } from "./teller.ts";

export interface Settings extends Pace {
  readonly receivers: readonly Receiver[];
  readonly namespaces: readonly string[] | undefined;
}

interface Memory {
  /** Absent if the store could not be read. */
  readonly ledger?: Ledger;
  readonly outbox: Outbox;
}

/** The store key of the saved state. An incompatible format must use a new key. */
const key = "told.1";
const answerMs = 10_000;
const lookMs = 100;
/**
 * Number of consecutive failures after which a receiver is reported as a problem. The attempts take at least
 * 7 s.
 */
const failuresReported = 4;
/**
 * How far back to report node deaths if the saved state is unreadable. A death may then be repeated, but is
 * not missed.
 */
const forgottenMs = 600_000;

export async function notify(running: Running, settings: Settings): Promise<void> {
  const { client, self, say } = running;
  const failed = new AbortController();
  const signal = AbortSignal.any([running.signal, failed.signal]);
  const pause = (ms: number): Promise<void> => sleep(ms, signal);
  const receivers = new Map(settings.receivers.map((one) => [idOf(one), one]));
  const ids = [...receivers.keys()];
  const memory = await recall(running);
  /** Created at the first heartbeat, because history timestamps use the fleet's clock. */
  let teller: Teller | undefined;
  let outbox = onlyFor(memory?.outbox ?? { letters: [], dropped: {} }, ids);

  const reporter = new ProblemReporter(client, { signal, log: say });
  const problems = new Map<string, ProgramProblem>();
  /** Reports why a receiver gets no messages. An undefined cause clears the problem. */
  function reportReceiver({ service }: Receiver, cause: string | undefined): void {
    const next = `check the receiver and the add-on's ${service} parameter`;
    if (cause === undefined) problems.delete(service);
    else
      problems.set(service, {
        id: service,
        message: `messages are not delivered: ${service} ${cause}`,
        next,
      });
    reporter.report([...problems.values()]);
  }

  async function watch(): Promise<void> {
    const state = new FleetState(settings.namespaces);
    const request = { kinds: ["deployment", "node", "event"], tail: linesKept } as const;
    for await (const line of watchFleet(client, request, { signal })) {
      state.hear(line);
      if (state.unsure === undefined || !("beat" in line)) continue;
      const isFirst = teller === undefined && memory === undefined;
      teller ??= new Teller(
        memory?.ledger ?? { sinceMs: line.beat - (isFirst ? 0 : forgottenMs), told: {} },
        settings,
      );
      const strangers = ids.filter((id) => outbox.dropped[id] === undefined);
      const message =
        strangers.length > 0 ? teller.greeting(state, line.beat, isFirst) : teller.step(state, line.beat);
      if (message === undefined) continue;
      outbox = posted(outbox, message, strangers.length > 0 ? strangers : ids);
      say(message.title);
    }
  }

  async function deliver(id: string, receiver: Receiver): Promise<void> {
    for (let failures = 0; !signal.aborted;) {
      const { message } = outbox.letters.find(({ to }) => to.includes(id)) ?? {};
      if (message === undefined) {
        await pause(lookMs);
        continue;
      }
      const dropped = outbox.dropped[id] ?? 0;
      const answer = await send(postOf(receiver, message, dropped), signal);
      const verdict = verdictOf(answer, failures, Date.now());
      if (typeof verdict === "number") {
        if (!signal.aborted)
          say(`${receiver.service} ${answer.words}; retrying in ${Math.ceil(verdict / 1_000)} s`);
        failures += 1;
        if (failures >= failuresReported) reportReceiver(receiver, answer.words);
      } else {
        if (verdict === "refused") say(`${receiver.service} ${answer.words}; the message is dropped`);
        else if (failures > 0) say(`${receiver.service} accepts messages again`);
        reportReceiver(receiver, verdict === "refused" ? answer.words : undefined);
        outbox = settled(outbox, id, message, verdict === "taken" ? -dropped : 1);
        failures = 0;
      }
      // Slack accepts one message per second.
      await pause(typeof verdict === "number" ? verdict : 1_000);
    }
  }

  let kept = JSON.stringify(memory);
  let isRefused = false;
  async function keep(): Promise<void> {
    if (teller === undefined) return;
    const text = JSON.stringify({ ledger: teller.ledger, outbox } satisfies Memory);
    if (text === kept) return;
    try {
      await client.stores.put(self, key, text);
      if (isRefused) say("the store is writable again");
      [kept, isRefused] = [text, false];
    } catch (error) {
      if (!isRefused)
        say(`cannot write to the store, so messages may be repeated after a restart: ${errorMessage(error)}`);
      isRefused = true;
    }
  }
  async function keepOn(): Promise<void> {
    while (!signal.aborted) await keep().then(() => pause(isRefused ? 2_000 : lookMs));
    await keep();
  }

  const keeping = keepOn();
  try {
    await Promise.all([watch(), ...[...receivers].map(([id, one]) => deliver(id, one))]);
  } finally {
    failed.abort();
    await Promise.race([keeping, delay(2_000, undefined, { ref: false })]);
  }
}

/** Returns the receiver's ID. A changed URL counts as a new receiver, which gets a greeting. */
function idOf({ service, url }: Receiver): string {
  return `${service}-${createHash("sha256").update(url).digest("hex").slice(0, 6)}`;
}

/**
 * Loads the saved state, or returns undefined on the first start. A stale read is accepted, because the
 * store's leader may have died with the previous replica.
 */
async function recall({ client, self, say, signal }: Running): Promise<Memory | undefined> {
  for (let tries = 1; ; tries += 1) {
    try {
      const value = await client.stores.get(self, key, { stale: true });
      return value && (JSON.parse(Buffer.from(value.bytes).toString()) as Memory);
    } catch (error) {
      if (tries < 3 && !signal.aborted) await sleep(1_000);
      else {
        say(`cannot read the store, so all current problems are reported again: ${errorMessage(error)}`);
        return { outbox: { letters: [], dropped: {} } };
      }
    }
  }
}

/**
 * Sends one request. The returned description has only a status or error code, because an error message or
 * response body may contain the secret URL.
 */
async function send(
  { url, headers, body }: Post,
  stop: AbortSignal,
): Promise<Answer & { readonly words: string }> {
  const late = AbortSignal.timeout(answerMs);
  try {
    // Following a redirect could send the token to another server, or turn the POST into a GET.
    const response = await fetch(url, {
      method: "POST",
      headers,
      body,
      redirect: "manual",
      signal: AbortSignal.any([stop, late]),
    });
    await response.body?.cancel().catch(() => {});
    const { status } = response;
    const advice = status >= 300 && status < 500 && status !== 429 ? ": check its URL and token" : "";
    return { status, retryAfter: response.headers.get("retry-after"), words: `returned ${status}${advice}` };
  } catch (error) {
    const code = error instanceof Error && "code" in error ? String(error.code) : "";
    const why = /^[A-Za-z_]+$/.test(code) ? ` (${code})` : "";
    return {
      words: late.aborted ? `did not respond within ${answerMs / 1_000} s` : `cannot be reached${why}`,
    };
  }
}
