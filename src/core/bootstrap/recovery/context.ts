/**
 * The effect queue, pending requests and timers that the parts of the recovery machine share. Each request
 * gets a ticket number, so a duplicate response, or a response after a failure, is ignored.
 */
import type { GroupId } from "../../../model/ids.ts";
import type { Instant } from "../../machine.ts";
import type {
  RecoveryResponse,
  LocalCohortState,
  RecoveryRequest,
  RecoveryEffect,
  RecoveryEvent,
  RecoveryInput,
} from "./protocol.ts";

type ResponseTo<Sent extends RecoveryRequest> = Extract<RecoveryResponse, { readonly kind: Sent["kind"] }>;

/** Sends a request about one cohort to the driver. `next` runs in the step that delivers the response. */
export type SendRequest = <Sent extends RecoveryRequest>(
  request: Sent,
  next: (here: LocalCohortState, response: ResponseTo<Sent>) => void,
) => void;

interface Waiting {
  readonly onResponse: (here: LocalCohortState, response: RecoveryResponse) => void;
  readonly failed: (error: string) => void;
}

export class RecoveryContext {
  /** The time of the current step. */
  now: Instant = 0;
  readonly #waiting = new Map<number, Waiting>();
  #timers: { readonly endsAt: Instant; readonly next: () => void }[] = [];
  #effects: RecoveryEffect[] = [];
  #tickets = 0;

  /**
   * Returns a function that sends requests about `group`. If a request fails, `failed` runs instead of
   * `next`.
   */
  requesterFor(group: GroupId, failed: (error: string) => void): SendRequest {
    return (request, next) => {
      const ticket = ++this.#tickets;
      const onResponse = (here: LocalCohortState, response: RecoveryResponse): void =>
        isResponseTo(request, response)
          ? next(here, response)
          : failed(`unexpected response ${response.kind} to request ${request.kind}`);
      this.#waiting.set(ticket, { onResponse, failed });
      this.emit({ kind: "ask", ticket, group, request });
    };
  }

  after(pauseMs: number, next: () => void): void {
    this.#timers.push({ endsAt: this.now + pauseMs, next });
  }

  emit(effect: RecoveryEffect): void {
    this.#effects.push(effect);
  }

  emitEvent(event: RecoveryEvent): void {
    this.emit({ kind: "event", event });
  }

  receive(input: Extract<RecoveryInput, { readonly ticket: number }>): void {
    const waiting = this.#waiting.get(input.ticket);
    this.#waiting.delete(input.ticket);
    if (input.kind === "answer") waiting?.onResponse(input.here, input.response);
    else waiting?.failed(input.error);
  }

  runDueTimers(): void {
    const over = this.#timers.filter(({ endsAt }) => endsAt <= this.now);
    this.#timers = this.#timers.filter(({ endsAt }) => endsAt > this.now);
    for (const { next } of over) next();
  }

  /** Returns the time of the earliest timer, or Infinity if there is none. */
  deadline(): Instant {
    return this.#timers.reduce((first, { endsAt }) => Math.min(first, endsAt), Infinity);
  }

  takeEffects(): readonly RecoveryEffect[] {
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }
}

function isResponseTo<Sent extends RecoveryRequest>(
  request: Sent,
  response: RecoveryResponse,
): response is ResponseTo<Sent> {
  return response.kind === request.kind;
}
