/** The agent's log of one person or program: a line for each change, each entered container and each refusal. */
import type { Problem } from "../../model/problem.ts";
import { withoutTokens } from "../../model/rights/token.ts";
import type { LogFields, Logger } from "../../ports/logger.ts";
import type { WitnessedRoute } from "../witness.ts";

export interface LoggedCall {
  readonly route: WitnessedRoute;
  readonly request: Pick<Request, "url">;
  /** Its query or body; undefined when it was refused before that was read. */
  readonly given: unknown;
  readonly problem: Problem | undefined;
  /** For whom a program asks. */
  readonly person?: string | null;
}

/** What a request names. Nothing else of it is logged: specs, commands and files hold passwords. */
const namingFields = [
  ...["name", "namespace", "namespaces", "role", "node", "availability"],
  ...["kind", "replicas", "replica", "container", "port", "path", "reference", "volume"],
];
/** These take an editor and change nothing: `plan` asks them. */
const questions = ["/v1/deployments/:namespace/:name/sealed", "/v1/images/tags", "/v1/images/ports"];
/** A holder repeats this request every two seconds. */
const lockConfirmation = "POST /v1/stores/:namespace/:name/locks/:lock";
const textMax = 200;
/** Everybody can be refused without end, and must not push the other lines out of the log that way. */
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

  served({ route: { needs, method, path }, request, given, problem, person }: LoggedCall): void {
    const isRefused = problem?.code === "forbidden";
    const isRoutine =
      needs === "look" || questions.includes(path) || `${method} ${path}` === lockConfirmation;
    if (isRoutine && !isRefused) return;
    const fields = {
      request: `${method} ${withoutTokens(new URL(request.url).pathname).slice(0, textMax)}`,
      ...namedIn(given),
      ...(typeof person === "string" ? { person: person.slice(0, textMax) } : {}),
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

  /** Tells of the refusals that got no line. */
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
  // Beside an archive.
  if ("query" in given) return namedIn(given.query);
  const named = Object.entries(given).filter(
    ([field, value]) => namingFields.includes(field) && isPlain(value),
  );
  // `node` is the agent's own name in each of its lines.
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
