/**
 * Those for whom a program with `api: fleet` asks: by the name of an account, or by a token.
 * One connection carries the requests of any of them, so a loss of rights ends single requests, and no connection of others.
 */
import { timingSafeEqual } from "node:crypto";
import type { AccessApi } from "../../api/access.ts";
import { advise } from "../../model/advice-words.ts";
import { ProblemError } from "../../model/problem.ts";
import { accountPattern, callerWords, covers, type Grant } from "../../model/rights/access.ts";
import type { Caller } from "../../model/rights/caller.ts";
import { tokenHeader, unknownTokenProblem } from "../../model/rights/token.ts";
import { sha256Hex } from "../../wire/digest.ts";
import { asHeader } from "../requests.ts";

export type KnownAccess = Pick<AccessApi, "current" | "hasCaughtUp">;

export class StandIns {
  readonly #program: Caller;
  readonly #access: KnownAccess;
  /** By name, with the widest rights by which a stream or session may have been let in. */
  readonly #letIn = new Map<string, { grant: Grant; readonly withdrawn: AbortController }>();

  constructor(program: Caller, access: KnownAccess) {
    this.#program = program;
    this.#access = access;
  }

  /** The program itself where the headers name nobody. Throws ProblemError. */
  callerOf(headers: Headers): Caller {
    const grant = this.#program.program?.api === "fleet" ? this.#grantOf(headers) : undefined;
    if (grant === undefined) return this.#program;
    const { name, role, namespaces } = grant;
    if (!this.#letIn.has(name)) this.#letIn.set(name, { grant, withdrawn: new AbortController() });
    return { name, role, ...(namespaces === undefined ? {} : { namespaces }), through: this.#program.name };
  }

  /** Aborts with a ProblemError when the rights of this caller are narrowed or gone. */
  withdrawalOf({ name, through }: Caller): AbortSignal | undefined {
    return through === undefined ? undefined : this.#letIn.get(name)?.withdrawn.signal;
  }

  accessChanged(): void {
    const grants = new Map(this.#access.current().map((grant) => [grant.name, grant]));
    for (const [name, one] of this.#letIn) {
      const now = grants.get(name);
      const isSameHolder = now !== undefined && now.token?.sha256 === one.grant.token?.sha256;
      if (isSameHolder && covers(now, one.grant)) {
        one.grant = now;
        continue;
      }
      this.#letIn.delete(name);
      one.withdrawn.abort(
        new ProblemError(
          isSameHolder || one.grant.token === undefined
            ? {
                code: "forbidden",
                message: `the access of ${name} was ${isSameHolder ? "narrowed" : "taken back"} meanwhile`,
                next: "muster whoami shows what is left",
              }
            : unknownTokenProblem,
        ),
      );
    }
  }

  #grantOf(headers: Headers): Grant | undefined {
    const [name, token] = [headers.get(asHeader), headers.get(tokenHeader)];
    // A good token must not be called unknown: its holder would give up, where another machine knows it.
    if ((name ?? token) !== null && !this.#access.hasCaughtUp())
      throw new ProblemError({
        code: "stopping",
        message: "this agent has just started, and has yet to hear who has access",
        next: "ask again in a few seconds",
      });
    if (token === null) return name === null ? undefined : this.#ofAccount(name);
    if (name === null) return this.#ofToken(token);
    throw new ProblemError({
      code: "invalid-request",
      message: `send ${asHeader} or ${tokenHeader}, not both`,
    });
  }

  #ofAccount(name: string): Grant {
    if (!accountPattern.test(name))
      throw new ProblemError({ code: "invalid-request", message: `${asHeader} is to name one person` });
    const grant = this.#access.current().find((one) => one.name === name);
    if (grant !== undefined && grant.token === undefined) return grant;
    const asks = `${callerWords(this.#program)} and asks for ${name}`;
    throw new ProblemError(
      grant === undefined
        ? {
            code: "forbidden",
            message: `${asks}, who has no access`,
            ...advise`an operator may say: ${{ kind: "grant-access", name, role: "viewer" }}`,
          }
        : {
            code: "forbidden",
            message: `${asks}, who has access only by a token`,
            next: `send it as ${tokenHeader}`,
          },
    );
  }

  /** Compares with every digest, and all of each: the time depends on their number alone. */
  #ofToken(token: string): Grant {
    const shown = Buffer.from(sha256Hex(token));
    const [grant] = this.#access
      .current()
      .filter((one) => one.token !== undefined && timingSafeEqual(shown, Buffer.from(one.token.sha256)));
    if (grant === undefined) throw new ProblemError(unknownTokenProblem);
    return grant;
  }
}
