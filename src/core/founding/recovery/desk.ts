/**
 * The effect queue, pending requests and timers that the parts of the recovery machine share. Each request
 * gets a ticket number, so a duplicate response, or a response after a failure, is ignored.
 */
import type { GroupId } from "../../../model/ids.ts";
import type { Instant } from "../../machine.ts";
import type { Answer, Here, Question, RecoveryEffect, RecoveryEvent, RecoveryInput } from "./protocol.ts";

type AnswerTo<Asked extends Question> = Extract<Answer, { readonly kind: Asked["kind"] }>;

/** Sends a request about one cohort to the driver. `next` runs in the step that delivers the response. */
export type Ask = <Asked extends Question>(
  question: Asked,
  next: (here: Here, answer: AnswerTo<Asked>) => void,
) => void;

interface Waiting {
  readonly answered: (here: Here, answer: Answer) => void;
  readonly failed: (error: string) => void;
}

export class RecoveryContext {
  /** The time of the current step. */
  now: Instant = 0;
  readonly #waiting = new Map<number, Waiting>();
  #pauses: { readonly endsAt: Instant; readonly next: () => void }[] = [];
  #effects: RecoveryEffect[] = [];
  #tickets = 0;

  /**
   * Returns a function that sends requests about `group`. If a request fails, `failed` runs instead of
   * `next`.
   */
  about(group: GroupId, failed: (error: string) => void): Ask {
    return (question, next) => {
      const ticket = ++this.#tickets;
      const answered = (here: Here, answer: Answer): void =>
        isAnswerTo(question, answer)
          ? next(here, answer)
          : failed(`unexpected response ${answer.kind} to request ${question.kind}`);
      this.#waiting.set(ticket, { answered, failed });
      this.emit({ kind: "ask", ticket, group, question });
    };
  }

  after(pauseMs: number, next: () => void): void {
    this.#pauses.push({ endsAt: this.now + pauseMs, next });
  }

  emit(effect: RecoveryEffect): void {
    this.#effects.push(effect);
  }

  tell(event: RecoveryEvent): void {
    this.emit({ kind: "event", event });
  }

  hear(input: Extract<RecoveryInput, { readonly ticket: number }>): void {
    const waiting = this.#waiting.get(input.ticket);
    this.#waiting.delete(input.ticket);
    if (input.kind === "answer") waiting?.answered(input.here, input.answer);
    else waiting?.failed(input.error);
  }

  endPauses(): void {
    const over = this.#pauses.filter(({ endsAt }) => endsAt <= this.now);
    this.#pauses = this.#pauses.filter(({ endsAt }) => endsAt > this.now);
    for (const { next } of over) next();
  }

  /** Returns the time of the earliest timer, or Infinity if there is none. */
  deadline(): Instant {
    return this.#pauses.reduce((first, { endsAt }) => Math.min(first, endsAt), Infinity);
  }

  takeEffects(): readonly RecoveryEffect[] {
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }
}

function isAnswerTo<Asked extends Question>(question: Asked, answer: Answer): answer is AnswerTo<Asked> {
  return answer.kind === question.kind;
}
