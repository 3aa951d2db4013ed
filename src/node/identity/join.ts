/**
 * Both sides of the join protocol: the joining machine, and the fleet member that admits it. Any member can
 * admit a machine.
 */
import { X509Certificate } from "node:crypto";
import * as v from "valibot";
import { errorCode, errorMessage } from "../../model/error-message.ts";
import { formatOutdated, isOutdated, protocolVersions } from "../../model/fleet/protocol.ts";
import { viewSizeConflict, webSocketOnlyRefusal } from "../../model/fleet/view-size.ts";
import { preferredAddresses } from "../../model/fleet/websocket-address.ts";
import { wireguardRemedies } from "../../model/network/encryption.ts";
import { commandName } from "../../model/problems/advice-text.ts";
import type { Admitter } from "../../model/views.ts";
import type { Address, PeerAddress } from "../../ports/transport.ts";
import { nodeIdOf } from "../../wire/encoding/digest.ts";
import { issueNodeCertificate } from "./certificates.ts";
import { keyChainSchema, viewSizeSchema } from "../../wire/membership/key-chain.ts";
import { defined } from "../../model/assert.ts";
import {
  secretKeysOf,
  withSecretKeys,
  forgottenIn,
  rootsOf,
  sharedChain,
  type KeyChain,
} from "../../model/fleet/key-chain.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import {
  fingerprintOf,
  issuerOf,
  joinKeyFor,
  loadIdentity,
  saveIdentity,
  saveKeyChanges,
  type Identity,
} from "./identity.ts";
import { IdentityError } from "./identity-error.ts";
import { parseInvite, verifyInvite, invalidInviteError, type Invite } from "./invite.ts";
import { createKeyPem, isSignedText, parsePublicKey, publicKeyOf, signText } from "./keys.ts";
import type { InviteStore } from "./invite-store.ts";

/**
 * Sends `request` to the member at `address` and resolves with its response. The member must first prove,
 * within `timeoutMs`, that it belongs to the fleet with this fingerprint.
 *
 * Rejects with an error whose `code` is `unreachable`, `silent` (timeout), `wrong-fleet`, `refused` or
 * `unsupported`. A refusal carries the `isObjection` flag of the member's IdentityError.
 */
export type JoinDial = (
  address: Address,
  options: {
    readonly fingerprint: string;
    /**
     * Fingerprint of an earlier root certificate that must also be in the fleet's key chain. A former member
     * sets `kin` when it rejoins, to make sure that it has reached its own fleet.
     */
    readonly kin?: string;
    readonly request: Uint8Array;
    readonly timeoutMs: number;
  },
) => Promise<Uint8Array>;

/** Timeout for the member at one address to respond. */
const dialTimeoutMs = 5_000;
/** How long to retry members that time out. When machines boot together, a member may still be starting. */
const retryWindowMs = 20_000;
/**
 * How long other members may still refuse the machine after the first member has admitted it. They may know,
 * for example, that the invite is revoked.
 */
const objectionMs = 1_000;
const purpose = "muster join 1";
const silent = "silent";

const base64url = v.pipe(v.string(), v.regex(/^[A-Za-z0-9_-]{1,128}$/));
const requestSchema = v.object({
  token: v.string(),
  publicKey: base64url,
  /**
   * Proof of possession: a signature by the key to be certified, so that a machine cannot get a certificate
   * for another's key.
   */
  proof: base64url,
  isWebSocketOnly: v.exactOptional(v.boolean()),
  /** The machine's newest protocol version. A machine that omits it is outdated. */
  protocol: v.exactOptional(v.pipe(v.number(), v.safeInteger(), v.minValue(1))),
  viewSize: v.exactOptional(viewSizeSchema),
  encryption: v.exactOptional(v.object({ allowsPlain: v.boolean(), canEncrypt: v.boolean() })),
});
const responseSchema = v.object({
  certificatePem: v.string(),
  rootPem: v.string(),
  issuingKeyPem: v.string(),
  datagramKey: v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/)),
  chain: v.exactOptional(keyChainSchema),
  viewSize: v.exactOptional(viewSizeSchema),
  restoreId: v.exactOptional(v.pipe(v.string(), v.maxLength(64))),
  /** Name of the responding member. */
  name: v.exactOptional(v.pipe(v.string(), v.maxLength(255))),
  members: v.array(
    v.object({ id: v.pipe(v.string(), v.regex(/^[0-9a-f]{32}$/)), addresses: v.array(v.string()) }),
  ),
});

export interface JoinOptions {
  readonly dataDirectory: string;
  /**
   * Addresses to contact. The invite's own addresses are used only if this is empty, because the machine that
   * created the invite may have been removed since.
   */
  readonly addresses: readonly Address[];
  readonly token: string;
  /**
   * The identity of a machine that was a member before a key rotation. The machine rejoins under that
   * identity.
   */
  readonly known?: Identity | undefined;
  readonly isWebSocketOnly?: boolean;
  /** If set, the join fails unless the fleet has this view size. */
  readonly viewSize?: number | undefined;
  /** If set, the join fails unless this machine and the member can have a path for replica traffic. */
  readonly encryption?: v.InferOutput<typeof requestSchema>["encryption"];
}

export interface Joined {
  readonly identity: Identity;
  /** Seed members to contact first. */
  readonly members: readonly PeerAddress[];
  readonly admittedBy: Admitter;
}

/**
 * Joins a fleet, using the first response unless a member objects. Saves an identity only on success.
 * Rejects with IdentityError.
 */
export async function joinFleet(ports: { readonly dial: JoinDial }, options: JoinOptions): Promise<Joined> {
  const { known, isWebSocketOnly = false } = options;
  if (known === undefined && (await loadIdentity(options.dataDirectory)) !== undefined)
    throw new IdentityError("exists", `${options.dataDirectory} already holds an identity`);
  // Leave the expiry check to the member, because the clock of a newly installed machine may be wrong.
  const invite = parseInvite(options.token);
  const keyPem =
    known?.keyPem ??
    (invite.admitter === undefined ? createKeyPem() : joinKeyFor(options.dataDirectory, invite.id));
  const token = options.token.trim();
  const request = Buffer.from(
    JSON.stringify({
      token,
      publicKey: Buffer.from(publicKeyOf(keyPem)).toString("base64url"),
      proof: Buffer.from(signText(keyPem, purpose, token)).toString("base64url"),
      // Without this field, an outdated member would call the joining machine too old.
      knowsKeyChanges: true,
      protocol: protocolVersions[1],
      viewSize: options.viewSize,
      encryption: options.encryption,
      ...(isWebSocketOnly ? { isWebSocketOnly } : {}),
    }),
  );
  const invited = preferredAddresses(invite.addresses, [isWebSocketOnly ? "websocket" : "tls"]);
  const addresses = [...new Set(options.addresses.length > 0 ? options.addresses : invited)];
  const { fingerprint } = invite;
  const formerRoot = known === undefined ? {} : { kin: fingerprintOf(known.chain.founding.rootPem) };
  const { address, response } = await requestWithRetries(addresses, (target) =>
    ports.dial(target, { fingerprint, ...formerRoot, request, timeoutMs: dialTimeoutMs }),
  );
  return completeJoin(options, { keyPem, response, address, fingerprint, known });
}

interface Failure {
  readonly code: string;
  readonly text: string;
}

/**
 * Sends the request to all addresses, and repeats that for up to `retryWindowMs` while any address times out.
 * Rejects with IdentityError.
 */
async function requestWithRetries(
  addresses: readonly Address[],
  send: (address: Address) => Promise<Uint8Array>,
): Promise<{ readonly address: Address; readonly response: Uint8Array }> {
  const until = performance.now() + retryWindowMs;
  for (;;) {
    try {
      return await firstUnopposedResponse(addresses, send);
    } catch (error) {
      const isSilent = error instanceof IdentityError && error.cause === silent;
      if (!isSilent || performance.now() >= until) throw error;
    }
  }
}

/**
 * Contacts all addresses in parallel, and returns the first admission unless another member objects. One
 * response is not enough: a node that was removed from the fleet would still admit the machine with its old
 * keys, and only the remaining members know that those keys are revoked. If two members admit the machine,
 * its key is certified twice, which is harmless. Rejects with IdentityError if a member objects or all
 * requests fail.
 */
async function firstUnopposedResponse(
  addresses: readonly Address[],
  send: (address: Address) => Promise<Uint8Array>,
): Promise<{ readonly address: Address; readonly response: Uint8Array }> {
  const responses: { readonly address: Address; readonly response: Uint8Array }[] = [];
  const failures: Failure[] = [];
  let isOpposed = false;
  const enough = Promise.withResolvers<void>();
  const target = addresses.map(async (address) => {
    try {
      responses.push({ address, response: await send(address) });
      setTimeout(enough.resolve, objectionMs).unref();
    } catch (error) {
      const reason = errorMessage(error);
      failures.push({ code: codeOf(error), text: `${address}: ${reason}` });
      isOpposed ||= isObjection(error);
      if (isOpposed) enough.resolve();
    }
  });
  await Promise.race([Promise.all(target), enough.promise]);
  const [first] = responses;
  if (first === undefined || isOpposed) throw joinFailure(failures);
  return first;
}

/**
 * Returns whether the error is an objection: a refusal that overrides other members' admissions. Only a node
 * that has proved its fleet membership can object.
 */
function isObjection(error: unknown): boolean {
  return error instanceof Error && "isObjection" in error && error.isObjection === true;
}

/** Rejoins under the existing identity, and stores the fleet's current keys. */
async function rejoin(
  dataDirectory: string,
  known: Identity,
  { chain, certificatePem, viewSize }: v.InferOutput<typeof responseSchema>,
): Promise<Identity> {
  if (chain?.founding.rootPem !== known.chain.founding.rootPem)
    throw new IdentityError(
      "wrong-fleet",
      "the responding node belongs to a different fleet than this machine",
    );
  if (viewSize !== known.viewSize)
    throw new IdentityError("wrong-fleet", "the fleet was restored with another view size");
  // The former chain may have diverged, and its keys may have encrypted secrets.
  saveKeyChanges(dataDirectory, { chain: withSecretKeys(chain, secretKeysOf(known.chain)), certificatePem });
  return defined(await loadIdentity(dataDirectory), "the identity that was written just now");
}

async function completeJoin(
  { dataDirectory }: JoinOptions,
  joined: {
    readonly keyPem: string;
    readonly response: Uint8Array;
    readonly address: Address;
    readonly fingerprint: string;
    readonly known: Identity | undefined;
  },
): Promise<Joined> {
  let response: v.InferOutput<typeof responseSchema>;
  try {
    const parsed: unknown = JSON.parse(new TextDecoder().decode(joined.response));
    response = v.parse(responseSchema, parsed);
  } catch (cause) {
    throw new IdentityError("refused", `${joined.address} sent an invalid response`, { cause });
  }
  if (fingerprintOf(response.rootPem) !== joined.fingerprint)
    throw new IdentityError("wrong-fleet", `${joined.address} sent the root certificate of another fleet`);
  const identity =
    joined.known === undefined
      ? saveIdentity(dataDirectory, {
          keyPem: joined.keyPem,
          certificatePem: response.certificatePem,
          rootPem: response.rootPem,
          issuingKeyPem: response.issuingKeyPem,
          datagramKey: new Uint8Array(Buffer.from(response.datagramKey, "hex")),
          ...omitUndefined({
            chain: response.chain,
            viewSize: response.viewSize,
            restoreId: response.restoreId,
          }),
        })
      : await rejoin(dataDirectory, joined.known, response);
  // The first entry of `members` is the node that responded, so add the dialled address, which is known to
  // reach that node.
  const [first, ...others] = response.members;
  const admittedBy = { address: joined.address, ...omitUndefined({ name: response.name }) };
  if (first === undefined) return { identity, members: [], admittedBy };
  const addresses = [...new Set([joined.address, ...first.addresses])];
  return { identity, members: [{ id: first.id, addresses }, ...others], admittedBy };
}

function codeOf(error: unknown): string {
  return errorCode(error) ?? "unreachable";
}

/**
 * Returns the most informative error: a refusal, then `wrong-fleet`, and `unreachable` only if no address
 * responded.
 */
function joinFailure(failures: readonly Failure[]): IdentityError {
  if (failures.length === 0)
    return new IdentityError("unreachable", "no address to join: give one with --join host:port");
  const all = failures.map(({ text }) => text).join("; ");
  for (const refusal of ["unsupported", "refused"] as const)
    if (failures.some(({ code }) => code === refusal))
      return new IdentityError(refusal, `the fleet refused this machine: ${all}`);
  if (failures.some(({ code }) => code === "wrong-fleet"))
    return new IdentityError("wrong-fleet", `no member of the invite's fleet responded: ${all}`);
  const cause = failures.some(({ code }) => code === silent) ? silent : undefined;
  return new IdentityError("unreachable", `no member of the fleet can be reached: ${all}`, { cause });
}

export interface JoinServicePorts {
  readonly wallMs: () => number;
  /** Returns the seed members for a new node, starting with this node. */
  readonly seeds: () => readonly PeerAddress[];
  readonly inviteStore: Pick<InviteStore, "spend">;
  /**
   * Returns true if this node, or one of the few other members that it queries, knows that the invite is
   * revoked.
   */
  readonly isTakenBack: (inviteId: string) => Promise<boolean>;
  /** Returns true if this node's clock cannot judge the invite, and its creator does not confirm it. */
  readonly isInDoubt?: (invite: Invite) => Promise<boolean>;
  /** Returns the fleet's current key chain. */
  readonly chain: () => KeyChain;
  /** Returns the reason why the fleet cannot take a machine that has a valid invite, if any. */
  readonly refusal?: (isWebSocketOnly: boolean) => string | undefined;
  /** Returns true if all members support a protocol version, so that the fleet may be using it. */
  readonly isInUse?: (version: number) => boolean;
  /** Returns why this node cannot encrypt, if it cannot. */
  readonly wireguardProblem?: () => string | undefined;
  readonly allowsPlain?: () => boolean;
}

/**
 * The member's side of a join: verifies the invite, issues a certificate, and returns the fleet's shared
 * keys.
 */
export class JoinService {
  readonly #ports: JoinServicePorts;
  readonly #identity: Identity;
  readonly #name: string | undefined;

  constructor(ports: JoinServicePorts, options: { readonly identity: Identity; readonly name?: string }) {
    this.#ports = ports;
    this.#identity = options.identity;
    this.#name = options.name;
  }

  /** Handles a join request. Rejects with IdentityError, whose message is shown on the joining machine. */
  async admit(request: Uint8Array): Promise<Uint8Array> {
    const { token, publicKey, proof, protocol, ...machine } = parseRequest(request);
    if (protocol === undefined || isOutdated(protocol))
      throw new IdentityError("refused", formatOutdated("the joining machine"));
    const nowMs = this.#ports.wallMs();
    const chain = this.#ports.chain();
    const { rootPem, issuingKeyPem, datagramKey, fingerprint } = issuerOf(this.#identity, chain);
    rejectRotatedInvite(token, chain);
    const fleetKey = new X509Certificate(rootPem).publicKey;
    const invite = verifyInvite(token, { key: fleetKey, fingerprint, nowMs });
    const raw = new Uint8Array(Buffer.from(publicKey, "base64url"));
    const key = parsePublicKey(raw);
    if (key === undefined || !isSignedText(key, purpose, token, Buffer.from(proof, "base64url")))
      throw new IdentityError(
        "refused",
        "the join request is not signed with the public key that it contains",
      );
    if (forgottenIn(chain, nodeIdOf(raw)) !== undefined)
      throw new IdentityError(
        "refused",
        `this machine was removed from the fleet permanently; run ${commandName("leave")} on it, and then join as a new node`,
        { isObjection: true },
      );
    const { viewSize, restoreId } = this.#identity;
    // A backup has no revocations. A single-use invite needs no check, because only its creator accepts it.
    if (restoreId !== undefined && invite.admitter === undefined && invite.restoreId !== restoreId)
      throw invalidInviteError(
        "refused",
        "the invite or its creator is older than the fleet's restore from a backup",
      );
    if (await this.#ports.isTakenBack(invite.id))
      throw invalidInviteError("refused", "the invite was revoked, or has expired");
    if (await this.#ports.isInDoubt?.(invite))
      throw new IdentityError(
        "refused",
        `the invite's dates do not fit this member's clock, which says ${new Date(nowMs).toISOString()}, and the machine that created the invite does not confirm it; correct the clock that is wrong, and create a new invite with ${commandName("invite")}`,
      );
    const refusal = this.#refusal(protocol, machine);
    if (refusal !== undefined) throw new IdentityError("unsupported", refusal, { isObjection: true });
    if (invite.admitter !== undefined) await this.#spend(invite, publicKey);
    const response: v.InferOutput<typeof responseSchema> = {
      certificatePem: await issueNodeCertificate({
        id: nodeIdOf(raw),
        publicKey: raw,
        rootPem,
        issuingKeyPem,
      }),
      rootPem,
      issuingKeyPem,
      datagramKey: Buffer.from(datagramKey).toString("hex"),
      ...(chain.changes.length > 0 ? { chain: v.parse(keyChainSchema, sharedChain(chain)) } : {}),
      ...omitUndefined({ name: this.#name, viewSize, restoreId }),
      members: this.#ports.seeds().map(({ id, addresses }) => ({ id, addresses: [...addresses] })),
    };
    if (this.#ports.chain() !== chain)
      throw invalidInviteError("refused", "the fleet's keys changed during the join");
    return new TextEncoder().encode(JSON.stringify(response));
  }

  #refusal(protocol: number, machine: Partial<v.InferOutput<typeof requestSchema>>): string | undefined {
    const { isWebSocketOnly = false } = machine;
    const { viewSize } = this.#identity;
    if (this.#ports.isInUse?.(protocol + 1) === true)
      return "this machine runs an earlier release than every member of the fleet; upgrade this machine";
    if (viewSize !== undefined && isWebSocketOnly) return webSocketOnlyRefusal;
    return (
      viewSizeConflict(machine.viewSize, viewSize) ??
      this.#ports.refusal?.(isWebSocketOnly) ??
      this.#pathRefusal(machine.encryption)
    );
  }

  #pathRefusal(machine: JoinOptions["encryption"]): string | undefined {
    if (machine === undefined || (machine.allowsPlain && this.#ports.allowsPlain?.() === true))
      return undefined;
    const member = this.#name ?? "the member";
    if (!machine.canEncrypt)
      return `${member} requires encryption, but this machine has no WireGuard; ${wireguardRemedies("this machine")}`;
    const problem = this.#ports.wireguardProblem?.();
    return problem && `${member} cannot encrypt replica traffic: ${problem}; ${wireguardRemedies(member)}`;
  }

  /** Uses up a single-use invite. Rejects if another node created it or another machine has used it. */
  async #spend(invite: Invite, publicKey: string): Promise<void> {
    if (invite.admitter !== this.#identity.id)
      throw new IdentityError(
        "refused",
        "this invite is single-use, and so valid only at the machine that created it",
      );
    if (!(await this.#ports.inviteStore.spend(invite, publicKey)))
      throw invalidInviteError("refused", "the invite is single-use and has already been used");
  }
}

/**
 * Rejects an invite signed with earlier keys, because a machine that was removed since may have created it.
 */
function rejectRotatedInvite(token: string, chain: KeyChain): void {
  const { fingerprint } = parseInvite(token);
  const roots = rootsOf(chain);
  if (roots.findIndex((rootPem) => fingerprintOf(rootPem) === fingerprint) > 0)
    throw invalidInviteError(
      "expired",
      "the invite was created before a machine was forgotten, which changed the fleet's keys",
    );
}

function parseRequest(request: Uint8Array): v.InferOutput<typeof requestSchema> {
  try {
    const parsed: unknown = JSON.parse(new TextDecoder().decode(request));
    return v.parse(requestSchema, parsed);
  } catch (cause) {
    throw new IdentityError("refused", "the join request is malformed", { cause });
  }
}
