/**
 * Reasons why an identity cannot be loaded or obtained.
 * - `exists`: the directory already holds an identity.
 * - `corrupt`: a file is missing, unreadable or inconsistent with the others.
 * - `bad-token`: the token is not an invite, or the fleet did not sign it.
 * - `expired`: the invite has expired.
 * - `wrong-fleet`: the responding node belongs to another fleet.
 * - `unreachable`: no join address responded.
 * - `refused`: a member rejected the request.
 * - `unsupported`: the invite is valid, but the fleet cannot take this machine.
 * - `copied`: the machine is a clone of another machine that runs with this identity.
 * - `failed`: the keys or certificates could not be created.
 */
export type IdentityErrorCode =
  | "exists"
  | "corrupt"
  | "bad-token"
  | "expired"
  | "wrong-fleet"
  | "unreachable"
  | "refused"
  | "unsupported"
  | "copied"
  | "failed";

export class IdentityError extends Error {
  override readonly name = "IdentityError";
  readonly code: IdentityErrorCode;
  /**
   * True if the refusal concerns the invite or the joining machine, so that every fleet member should refuse.
   * Such an objection fails the join even if another member has admitted the machine.
   */
  readonly isObjection: boolean;
  constructor(code: IdentityErrorCode, message: string, options?: { cause?: unknown; isObjection?: true }) {
    super(message, options);
    this.code = code;
    this.isObjection = options?.isObjection === true;
  }
}
