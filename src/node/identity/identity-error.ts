/**
 * `exists`: the directory already holds an identity.
 * `corrupt`: a file is missing, unreadable or does not fit the others.
 * `bad-token`: not an invite, or its signature is not the fleet's.
 * `expired`: the invite's time is over.
 * `wrong-fleet`: whoever answered is of another fleet.
 * `unreachable`: no join address answered.
 * `refused`: a member answered and said no.
 * `copied`: the machine is a copy of another one that runs with this identity.
 * `failed`: the child that makes certificates could not do its work.
 */
export type IdentityErrorCode =
  | "exists"
  | "corrupt"
  | "bad-token"
  | "expired"
  | "wrong-fleet"
  | "unreachable"
  | "refused"
  | "copied"
  | "failed";

export class IdentityError extends Error {
  override readonly name = "IdentityError";
  readonly code: IdentityErrorCode;
  /** A refusal that is about the invite or the machine, and holds at every member; any other is about the member that gave it. */
  readonly isObjection: boolean;
  constructor(code: IdentityErrorCode, message: string, options?: { cause?: unknown; isObjection?: true }) {
    super(message, options);
    this.code = code;
    this.isObjection = options?.isObjection === true;
  }
}
