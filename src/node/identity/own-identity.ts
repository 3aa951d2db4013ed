/**
 * Determination of a node's identity at startup: the node is already a fleet member, joins a fleet, or
 * creates one.
 */
import { advise } from "../../model/problems/advice-text.ts";
import { defined } from "../../model/assert.ts";
import { rootsOf } from "../../model/fleet/key-chain.ts";
import { viewSizeConflict, webSocketOnlyRefusal } from "../../model/fleet/view-size.ts";
import { wireguardRemedies } from "../../model/network/encryption.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { Admitter } from "../../model/views.ts";
import type { Logger } from "../../ports/logger.ts";
import type { PeerAddress } from "../../ports/transport.ts";
import type { NodeOptions } from "../options.ts";
import { bootstrapFleet } from "./bootstrap-fleet.ts";
import { IdentityError } from "./identity-error.ts";
import { fingerprintOf, loadIdentity, type Identity } from "./identity.ts";
import { parseInvite } from "./invite.ts";
import { joinFleet, type JoinDial } from "./join.ts";

/** A fleet that this node is about to create. `save` writes the identity of its first member. */
export interface PendingFleet {
  save(dataDirectory: string, viewSize?: number): Promise<void>;
}

export interface OwnIdentity {
  readonly identity: Identity;
  /** Seed members to contact first. */
  readonly seeds: readonly PeerAddress[];
  readonly isFounder: boolean;
  /** Undefined unless the node joined during this start. */
  readonly admittedBy?: Admitter;
}

export interface OwnIdentityPorts {
  readonly dial: JoinDial;
  readonly logger: Logger;
  /** Returns why this machine cannot encrypt, if it cannot. */
  readonly wireguardProblem?: () => string | undefined;
}

type IdentityOptions = Pick<
  NodeOptions,
  "dataDirectory" | "invite" | "join" | "outboundOnly" | "webSocket" | "viewSize"
> &
  Partial<Pick<NodeOptions, "encryption">>;

/**
 * Returns the stored identity, or else obtains one: by joining if there is an invite, and by creating a fleet
 * if not.
 */
export async function identityFor(
  { dial, logger, wireguardProblem }: OwnIdentityPorts,
  options: IdentityOptions,
  fleet?: PendingFleet,
): Promise<OwnIdentity> {
  const { dataDirectory, invite, viewSize } = options;
  const known = await loadIdentity(dataDirectory);
  const conflict = known && viewSizeConflict(viewSize, known.viewSize);
  if (conflict !== undefined)
    throw new ProblemError({ code: "conflict", message: conflict, next: "start without that setting" });
  if (options.webSocket?.isOnly === true && (known ?? options).viewSize !== undefined)
    throw new ProblemError({ code: "unsupported", message: webSocketOnlyRefusal });
  if (known !== undefined && (invite === undefined || isInviteForOwnFleet(known, invite)))
    return { identity: known, seeds: [], isFounder: false };
  if (invite === undefined) {
    if (options.join.length > 0) {
      throw new ProblemError({
        code: "invalid-request",
        message: "joining a fleet requires an invite",
        ...advise`run \`${{ kind: "invite" }}\` on any node of the fleet and pass the token with --invite`,
      });
    }
    if (options.outboundOnly === true)
      throw new ProblemError({
        code: "invalid-request",
        message: "the first machine of a fleet cannot be outbound-only, because no machine could join it",
        next: "start the fleet on a machine that others can connect to, and join this one with an invite",
      });
    if (fleet === undefined) await bootstrapFleet(dataDirectory, { name: "muster", viewSize });
    else await fleet.save(dataDirectory, viewSize);
    const identity = defined(await loadIdentity(dataDirectory), "the identity that was just saved");
    return { identity, seeds: [], isFounder: true };
  }
  const isWebSocketOnly = options.webSocket?.isOnly === true;
  // A former member must get back in. A machine that accepts no connections or no UDP may stay outside the overlay.
  const needsPath = known === undefined && !isWebSocketOnly && options.outboundOnly !== true;
  const problem = needsPath ? wireguardProblem?.() : undefined;
  const allowsPlain = options.encryption === "off";
  if (problem !== undefined && !allowsPlain)
    throw new ProblemError({
      code: "unsupported",
      message: `this machine cannot encrypt replica traffic, so it cannot join: ${problem}`,
      next: wireguardRemedies("this machine"),
    });
  const encryption = needsPath ? { allowsPlain, canEncrypt: problem === undefined } : undefined;
  try {
    const joining = { dataDirectory, addresses: options.join, token: invite, known, isWebSocketOnly };
    const { identity, members, admittedBy } = await joinFleet({ dial }, { ...joining, viewSize, encryption });
    logger.info("joined the fleet", { by: admittedBy.name, at: admittedBy.address });
    return { identity, seeds: members, isFounder: false, admittedBy };
  } catch (error) {
    if (known === undefined || !(error instanceof IdentityError)) throw error;
    if (error.code === "wrong-fleet") throw otherFleetError(dataDirectory, error);
    // Start anyway: the machine may still be a member, and the join may have failed only because the other
    // machines are also just starting.
    logger.warn("could not join with the invite; starting with the existing identity", {
      reason: error.message,
    });
    return { identity: known, seeds: [], isFounder: false };
  }
}

/**
 * Returns true if the invite is for this node's fleet or cannot be parsed. An existing member ignores such an
 * invite.
 */
function isInviteForOwnFleet({ chain }: Identity, token: string): boolean {
  try {
    const { fingerprint } = parseInvite(token);
    return rootsOf(chain).some((root) => fingerprintOf(root) === fingerprint);
  } catch {
    return true;
  }
}

/**
 * Returns the error for an invite to another fleet. An identity belongs to one fleet. A node that has an
 * identity can use an invite only to rejoin that fleet after a key rotation.
 */
function otherFleetError(dataDirectory: string, cause: IdentityError): ProblemError {
  const problem = {
    code: "conflict",
    message: `the invite appears to be for a different fleet than the one that ${dataDirectory} belongs to: ${cause.message}`,
    ...advise`start without the invite, or leave the old fleet first with ${{ kind: "leave" }}`,
  } as const;
  return new ProblemError(problem, { cause });
}
