/** Maps identity errors to the problem codes and hints that the user sees. */
import { advise } from "../../model/problems/advice-text.ts";
import type { Advised } from "../../model/problems/advice.ts";
import { ProblemError, type ProblemCode } from "../../model/problems/problem.ts";
import type { IdentityError } from "./identity-error.ts";

const problemOfIdentity: Readonly<Record<IdentityError["code"], ProblemCode>> = {
  exists: "conflict",
  corrupt: "internal",
  "bad-token": "invalid-request",
  expired: "invalid-request",
  "wrong-fleet": "invalid-request",
  unreachable: "unreachable",
  refused: "invalid-request",
  unsupported: "invalid-request",
  copied: "conflict",
  failed: "internal",
};

const newInvite = advise`create a new invite with \`${{ kind: "invite" }}\` on a node of the fleet`;
const nextOfIdentity: Readonly<Record<IdentityError["code"], Advised>> = {
  exists: { next: "set --data-dir to a separate directory" },
  corrupt: { next: "restore the directory from a backup, or join again with another --data-dir" },
  "bad-token": newInvite,
  expired: newInvite,
  "wrong-fleet": {
    next: "check this machine's clock, and that the address given with --join belongs to the fleet",
  },
  unreachable: { next: "check the address given with --join, and that an agent is running there" },
  refused: newInvite,
  unsupported: { next: "fix the cause above and join again; this attempt did not use up the invite" },
  copied: newInvite,
  failed: { next: "fix the cause above and start again" },
};

export function identityProblem(error: IdentityError): ProblemError {
  const { code, message } = error;
  const problem = { code: problemOfIdentity[code], message, ...nextOfIdentity[code] };
  return new ProblemError(problem, { cause: error });
}
