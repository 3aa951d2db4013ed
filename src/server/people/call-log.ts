/**
 * The audit log for one user or program: one line for each change, each container access and each refused
 * request.
 */
import type { Problem } from "../../model/problem.ts";
import { withoutTokens } from "../../model/rights/token.ts";
import type { LogFields, Logger } from "../../ports/logger.ts";
import type { WitnessedRoute } from "../witness.ts";

export interface LoggedCall {
  readonly route: WitnessedRoute;
  readonly request: Pick<Request, "url">;
  /** The request's query or body. Undefined if the request was refused before it was read. */
  readonly given: unknown;
  readonly problem: Problem | undefined;
  /** The user on whose behalf a program made the request. */
  readonly person?: string | null;
}

/**
 * The request fields that identify its target. Nothing else is logged, because specs, commands and files can
 * contain passwords.
 */
const namingFields = [
  ...["name", "namespace", "namespaces", "role", "node", "availability"],
  ...["kind", "replicas", "replica", "container", "port", "path", "reference", "volume"],
];
/** Routes that require the editor role but change nothing. `muster plan` calls them. */
const questions = ["/v1/deployments/:namespace/:name/sealed", "/v1/images/tags", "/v1/images/ports"];
/** A lock holder repeats this request every two seconds. */
const lockConfirmation = "POST /v1/stores/:namespace/:name/locks/:lock";
const textMax = 200;
/**
 * Rate limit for logging refusals. Any caller can cause unlimited refusals, which must not push other lines
 * out of the log.
 */
const refusalsMax = 20;
const refusalsSpanMs = 60_000;

export class CallLog {
  readonly #logger: Logger;
  readonly #who: string;
  #refusals = 0;
  #span: Timer | undefined;

  constructor(logger: Logger, name: string, kind: "person" | "program" = "person") {
    this.#logger = logger.child({ [kind]: name });
    this.#who = `a ${kind}`;
  }

  served({ route: { needs, method, path }, request, given, problem, person: user }: LoggedCall): void {
    const isRefused = problem?.code === "forbidden";
    const isRoutine =
      needs === "look" || questions.includes(path) || `${method} ${path}` === lockConfirmation;
    if (isRoutine && !isRefused) return;
    const fields = {
      request: `${method} ${withoutTokens(new URL(request.url).pathname).slice(0, textMax)}`,
      ...namedIn(given),
      ...(typeof user === "string" ? { person: user.slice(0, textMax) } : {}),
    };
    if (isRefused) return this.refused(problem, fields);
    const outcome = problem?.code ?? "ok";
    if (needs === "enter") this.#logger.info(`${this.#who} enters a container`, { ...fields, outcome });
    else if (method !== "GET") this.#logger.info(`${this.#who} asked for a change`, { ...fields, outcome });
  }

  refused({ message }: Problem, fields: LogFields = {}): void {
    this.#span ??= setTimeout(() => this.flush(), refusalsSpanMs).unref();
    if (++this.#refusals <= refusalsMax)
      this.#logger.info(`${this.#who} was refused`, { ...fields, reason: message.slice(0, 2 * textMax) });
  }

  /** Logs how many refusals were suppressed, and resets the rate limit. */
  flush(): void {
    if (this.#refusals > refusalsMax)
      this.#logger.info(`${this.#who} was refused more often`, { times: this.#refusals - refusalsMax });
    clearTimeout(this.#span);
    this.#span = undefined;
    this.#refusals = 0;
  }
}

function namedIn(given: unknown): LogFields {
  if (typeof given !== "object" || given === null) return {};
  // A request with an archive has its fields under `query`.
  if ("query" in given) return namedIn(given.query);
  const named = Object.entries(given).filter(
    ([field, value]) => namingFields.includes(field) && isPlain(value),
  );
  // Log `node` as `machine`, because every log line already uses `node` for the agent's own name.
  return Object.fromEntries(
    named.map(([field, value]) => [
      field === "node" ? "machine" : field,
      withoutTokens(String(value)).slice(0, textMax),
    ]),
  );
}

function isPlain(value: unknown): boolean {
  return Array.isArray(value) ? value.every(isPlain) : typeof value === "string" || typeof value === "number";
}
