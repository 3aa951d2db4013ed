/**
 * Impersonation: a program with `api: fleet` makes requests on behalf of users, identified by account name or
 * token.
 * One connection carries the requests of several users, so a loss of permissions aborts individual requests
 * and leaves the connection open.
 */
import { advise } from "../../model/problems/advice-text.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { accountPattern, formatCaller, covers, type Grant } from "../../model/permissions/access.ts";
import type { Caller } from "../../model/permissions/caller.ts";
import { tokenHeader, unknownTokenProblem } from "../../model/permissions/token.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { loadedGrants, tokenGrant, type KnownAccess } from "../access-token.ts";
import { asHeader } from "../http/requests.ts";

export class Impersonation {
  readonly #program: Caller;
  readonly #access: KnownAccess;
  /**
   * For each user name, the widest grant under which an open stream or session may have been authorized. The
   * user's open requests are aborted when the user's current grant no longer covers that grant.
   */
  readonly #authorized = new Map<string, { grant: Grant; readonly withdrawn: AbortController }>();

  constructor(program: Caller, access: KnownAccess) {
    this.#program = program;
    this.#access = access;
  }

  /**
   * Returns the impersonated user, or the program itself if the headers name no user. Throws ProblemError.
   */
  callerOf(headers: Headers): Caller {
    const grant = this.#program.program?.api === "fleet" ? this.#grantOf(headers) : undefined;
    if (grant === undefined) return this.#program;
    const { name, role, namespaces } = grant;
    if (!this.#authorized.has(name)) this.#authorized.set(name, { grant, withdrawn: new AbortController() });
    return { name, role, ...omitUndefined({ namespaces }), through: this.#program.name };
  }

  /**
   * Returns a signal that aborts with a ProblemError when this caller's permissions are narrowed or revoked.
   */
  revocationSignalOf({ name, through }: Caller): AbortSignal | undefined {
    return through === undefined ? undefined : this.#authorized.get(name)?.withdrawn.signal;
  }

  accessChanged(): void {
    const grants = new Map(this.#access.current().map((grant) => [grant.name, grant]));
    for (const [name, one] of this.#authorized) {
      const now = grants.get(name);
      const isSameHolder = now !== undefined && now.token?.sha256 === one.grant.token?.sha256;
      if (isSameHolder && covers(now, one.grant)) {
        one.grant = now;
        continue;
      }
      this.#authorized.delete(name);
      one.withdrawn.abort(
        new ProblemError(
          isSameHolder || one.grant.token === undefined
            ? {
                code: "forbidden",
                message: `the access of ${name} was ${isSameHolder ? "narrowed" : "revoked"} during the request`,
                next: "muster whoami shows the remaining permissions",
              }
            : unknownTokenProblem,
        ),
      );
    }
  }

  #grantOf(headers: Headers): Grant | undefined {
    const [name, token] = [headers.get(asHeader), headers.get(tokenHeader)];
    if (token === null) return name === null ? undefined : this.#accountGrant(name);
    if (name === null) return tokenGrant(this.#access, token);
    throw new ProblemError({
      code: "invalid-request",
      message: `send ${asHeader} or ${tokenHeader}, not both`,
    });
  }

  #accountGrant(name: string): Grant {
    if (!accountPattern.test(name))
      throw new ProblemError({ code: "invalid-request", message: `${asHeader} must name exactly one user` });
    const grant = loadedGrants(this.#access).find((one) => one.name === name);
    if (grant !== undefined && grant.token === undefined) return grant;
    const subject = `${formatCaller(this.#program)} and acts for ${name}`;
    throw new ProblemError(
      grant === undefined
        ? {
            code: "forbidden",
            message: `${subject}, who has no access`,
            ...advise`an operator can run: ${{ kind: "grant-access", name, role: "viewer" }}`,
          }
        : {
            code: "forbidden",
            message: `${subject}, who has access only by a token`,
            next: `send the user's token in the header ${tokenHeader}`,
          },
    );
  }
}
