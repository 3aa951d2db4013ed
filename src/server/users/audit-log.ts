/** Writes one caller's audit entries and refused requests to the agent's log. */
import type { Problem } from "../../model/problems/problem.ts";
import { withoutTokens } from "../../model/permissions/token.ts";
import type { LogFields, Logger } from "../../ports/logger.ts";
import type { ObservedRoute } from "../http/request-observer.ts";
import type { AuditEntry } from "../../api/audit.ts";

export interface LoggedCall {
  readonly route: ObservedRoute;
  readonly request: Pick<Request, "url">;
  readonly entry: AuditEntry | undefined;
  readonly problem: Problem | undefined;
  /** The user on whose behalf a program made the request. */
  readonly person?: string | undefined;
}

const textMax = 200;
/**
 * At most `refusalsMax` refusals are logged per `refusalWindowMs`. Any caller can cause unlimited refusals,
 * which must not push other lines out of the log.
 */
const refusalsMax = 20;
const refusalWindowMs = 60_000;

export class AuditLog {
  readonly #logger: Logger;
  readonly #subject: string;
  #refusals = 0;
  #windowTimer: Timer | undefined;

  constructor(logger: Logger, name: string, kind: "person" | "program" = "person") {
    this.#logger = logger.child({ [kind]: name });
    this.#subject = kind === "person" ? "a user" : "a program";
  }

  served({ route: { needs, method }, request, entry, problem, person }: LoggedCall): void {
    const fields = {
      request: `${method} ${withoutTokens(new URL(request.url).pathname).slice(0, textMax)}`,
      ...(entry && { action: entry.action, target: entry.target, details: entry.details }),
      ...(person && { person: person.slice(0, textMax) }),
    };
    if (problem?.code === "forbidden") return this.refused(problem, fields);
    const other = entry?.action === "export volume" ? "exported a volume" : "requested a change";
    const deed = needs === "enter" ? "accessed a container" : other;
    if (entry) this.#logger.info(`${this.#subject} ${deed}`, { ...fields, outcome: problem?.code ?? "ok" });
  }

  refused({ message }: Problem, fields: LogFields = {}): void {
    this.#windowTimer ??= setTimeout(() => this.flush(), refusalWindowMs).unref();
    if (++this.#refusals <= refusalsMax)
      this.#logger.info(`${this.#subject}'s request was denied`, {
        ...fields,
        reason: message.slice(0, 2 * textMax),
      });
  }

  /** Logs how many refusals were suppressed, and resets the rate limit. */
  flush(): void {
    if (this.#refusals > refusalsMax)
      this.#logger.info(`${this.#subject} had more requests denied than were logged`, {
        times: this.#refusals - refusalsMax,
      });
    clearTimeout(this.#windowTimer);
    this.#windowTimer = undefined;
    this.#refusals = 0;
  }
}
