/**
 * Invite tokens: `muster1.<body>.<signature>`, with body and signature in base64url. The body is JSON with
 * the join addresses, the fleet's fingerprint, the expiry and a random id. The fleet's issuing key signs the
 * body. A token is a secret, because anyone who has it can join until it expires.
 *
 * A single-use token begins with `muster2.` and names the node that created it. Only that node accepts the
 * token, so no other node needs to know whether it was used.
 */
import type { KeyObject } from "node:crypto";
import * as v from "valibot";
import { commandName } from "../../model/problems/advice-text.ts";
import type { NodeId } from "../../model/ids.ts";
import type { MadeInvite } from "../../model/views.ts";
import type { Address } from "../../ports/transport.ts";
import type { Identity } from "./identity.ts";
import { IdentityError } from "./identity-error.ts";
import { isSignedText, signText } from "./keys.ts";
import { addressesMax } from "../../model/fleet/member.ts";

export interface Invite {
  readonly addresses: readonly Address[];
  /** SHA-256 of the fleet's root certificate, 64 hex digits. */
  readonly fingerprint: string;
  /** Wall clock, milliseconds since 1970. */
  readonly expiresAtMs: number;
  /** By the creator's wall clock. Old tokens lack it. */
  readonly madeAtMs?: number | undefined;
  readonly id: string;
  /**
   * The only member that accepts this single-use invite. If undefined, every member accepts the invite any
   * number of times.
   */
  readonly admitter?: NodeId | undefined;
  /** The creator's `Identity.restoreId`. */
  readonly restoreId?: string | undefined;
}

export interface NewInvite {
  readonly token: string;
  readonly expiresAtMs: number;
  readonly made: MadeInvite;
}

/** Maps each token prefix to the purpose string that is signed together with the body. */
const purposes: ReadonlyMap<string, string> = new Map([
  ["muster1", "muster invite 1"],
  ["muster2", "muster invite 2"],
]);
const [manyPrefix, singlePrefix] = ["muster1", "muster2"] as const;
const tokenLengthMax = 4_096;
const addressLengthMax = 128;
export const inviteTtlMsMin = 1_000;
export const inviteTtlMsMax = 30 * 24 * 60 * 60 * 1_000;

const inviteSchema = v.object({
  addresses: v.pipe(v.array(v.pipe(v.string(), v.maxLength(addressLengthMax))), v.maxLength(addressesMax)),
  fingerprint: v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/)),
  expiresAtMs: v.pipe(v.number(), v.safeInteger()),
  madeAtMs: v.optional(v.pipe(v.number(), v.safeInteger())),
  id: v.pipe(v.string(), v.regex(/^[0-9a-f]{32}$/)),
  admitter: v.optional(v.pipe(v.string(), v.regex(/^[0-9a-f]{32}$/))),
  restoreId: v.optional(v.string()),
});

export function newInviteId(): string {
  return Buffer.from(crypto.getRandomValues(new Uint8Array(16))).toString("hex");
}

/** Creates a signed invite. `ttlMs` is capped at `inviteTtlMsMax`. */
export function createInvite(
  identity: Identity,
  options: {
    readonly ttlMs: number;
    readonly addresses: readonly Address[];
    readonly nowMs: number;
    /** Whether the invite is single-use. */
    readonly isSingle?: boolean;
    readonly id?: string;
  },
): NewInvite {
  const invite: Invite = {
    addresses: options.addresses.filter(({ length }) => length <= addressLengthMax).slice(0, addressesMax),
    fingerprint: identity.fingerprint,
    expiresAtMs: Math.round(options.nowMs + Math.min(options.ttlMs, inviteTtlMsMax)),
    madeAtMs: Math.round(options.nowMs),
    id: options.id ?? newInviteId(),
    ...(options.isSingle === true ? { admitter: identity.id } : { restoreId: identity.restoreId }),
  };
  const prefix = options.isSingle === true ? singlePrefix : manyPrefix;
  const body = Buffer.from(JSON.stringify(invite)).toString("base64url");
  const signature = Buffer.from(signText(identity.issuingKeyPem, purposes.get(prefix) ?? "", body)).toString(
    "base64url",
  );
  const { id, expiresAtMs } = invite;
  const summary = { id, expiresAtMs, madeAtMs: Math.round(options.nowMs), once: options.isSingle === true };
  return { token: `${prefix}.${body}.${signature}`, expiresAtMs, made: summary };
}

/**
 * Parses a token without verifying its signature, because a joining machine does not have the fleet's key.
 * Throws IdentityError `bad-token`.
 */
export function parseInvite(token: string): Invite {
  const [head = "", body, signature, ...rest] = token.trim().split(".");
  if (
    token.length > tokenLengthMax ||
    !purposes.has(head) ||
    body === undefined ||
    signature === undefined ||
    rest.length > 0
  )
    throw new IdentityError(
      "bad-token",
      `this is not an invite: an invite begins with ${manyPrefix}. or ${singlePrefix}. and has three parts`,
    );
  try {
    const parsed: unknown = JSON.parse(Buffer.from(body, "base64url").toString("utf8"));
    const invite = v.parse(inviteSchema, parsed);
    if ((head === singlePrefix) === (invite.admitter !== undefined)) return invite;
    throw new Error("the invite token is damaged: its prefix does not match its body");
  } catch (cause) {
    throw new IdentityError("bad-token", "the invite is damaged; copy the entire token", { cause });
  }
}

/**
 * Returns the invite if the fleet signed it and it has not expired. Otherwise throws IdentityError
 * `bad-token`, `wrong-fleet` or `expired`.
 */
export function verifyInvite(
  token: string,
  fleet: { readonly key: KeyObject; readonly fingerprint: string; readonly nowMs: number },
): Invite {
  const invite = parseInvite(token);
  const [head = "", body = "", signature = ""] = token.trim().split(".");
  if (invite.fingerprint !== fleet.fingerprint)
    throw new IdentityError("wrong-fleet", "the invite is for another fleet");
  if (!isSignedText(fleet.key, purposes.get(head) ?? "", body, Buffer.from(signature, "base64url")))
    throw new IdentityError("bad-token", "the invite was not signed by this fleet");
  if (fleet.nowMs > invite.expiresAtMs)
    throw invalidInviteError(
      "expired",
      `the invite expired at ${new Date(invite.expiresAtMs).toISOString()}`,
    );
  return invite;
}

/** Returns the error for an invite that no member may accept. */
export function invalidInviteError(code: "expired" | "refused", why: string): IdentityError {
  const message = `${why}; create a new one with ${commandName("invite")}`;
  return new IdentityError(code, message, { isObjection: true });
}
