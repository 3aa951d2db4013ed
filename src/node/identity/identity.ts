/**
 * The node's identity and fleet membership, stored in `identity/` in the data directory. `identity/` has mode
 * 0700 and is written atomically.
 */
import { X509Certificate } from "node:crypto";
import {
  closeSync,
  existsSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import * as v from "valibot";
import { commandName } from "../../model/problems/advice-text.ts";
import type { NodeId } from "../../model/ids.ts";
import { rootsOf, type Authority, type KeyChain } from "../../model/fleet/key-chain.ts";
import { isViewSize } from "../../model/fleet/view-size.ts";
import { sha256Hex } from "../../wire/encoding/digest.ts";
import { keyChainSchema } from "../../wire/membership/key-chain.ts";
import { IdentityError } from "./identity-error.ts";
import { createKeyPem, nodeIdOfKey, publicKeyOf, rawOf } from "./keys.ts";

export interface Identity {
  readonly id: NodeId;
  readonly fleetName: string;
  /** SHA-256 over the root certificate (DER), 64 hex digits; invites pin it. */
  readonly fingerprint: string;
  /** Ed25519, PKCS#8 PEM. */
  readonly keyPem: string;
  readonly certificatePem: string;
  readonly rootPem: string;
  /**
   * Private key of the root certificate. Every node has this key, so every node can invite and admit machines
   * (docs/internals/decisions/0011-every-node-holds-the-issuing-key.md).
   */
  readonly issuingKeyPem: string;
  /** The shared 32-byte key that protects gossip datagrams. */
  readonly datagramKey: Uint8Array;
  /**
   * The fleet's original keys and all later key rotations. `rootPem`, `issuingKeyPem` and `datagramKey`
   * remain the keys from when this node joined.
   */
  readonly chain: KeyChain;
  /**
   * A second certificate for this node, issued by the newest root after a key rotation. The node presents
   * this certificate to joining machines, whose invite pins the newest root. Undefined if the newest root
   * issued `certificatePem`.
   */
  readonly proofPem?: string;
  /** Set if the fleet has partial views. */
  readonly viewSize?: number | undefined;
  /** A random ID of the fleet's latest restore from a backup. Machines from before that restore lack it. */
  readonly restoreId?: string | undefined;
}

/** The stored parts of an identity. The other fields are derived from them. */
export type IdentityFiles = Pick<
  Identity,
  | "keyPem"
  | "certificatePem"
  | "rootPem"
  | "issuingKeyPem"
  | "datagramKey"
  | "proofPem"
  | "viewSize"
  | "restoreId"
> & {
  /** Undefined if the fleet's keys have never been rotated. */
  readonly chain?: KeyChain;
};

/** Path relative to the data directory. */
export const identityDirectory = "identity";
const joinKeyName = "join-key";
export const fileNames = {
  key: "node-key.pem",
  certificate: "node-certificate.pem",
  root: "fleet-root.pem",
  issuingKey: "fleet-key.pem",
  datagramKey: "datagram-key",
  viewSize: "view-size",
  restoreId: "restore-id",
  copyOf: "copy-of",
  changes: "fleet-key-changes.json",
};

/** Deletes the identity from the data directory, durably. */
export function deleteIdentity(dataDirectory: string): void {
  rmSync(join(dataDirectory, identityDirectory), { recursive: true, force: true });
  sync(dataDirectory);
}

/**
 * Returns the message that a cloned machine logs, and reports again at its next start. `original` is the
 * address of the machine that was cloned.
 */
export function cloneMessage(dataDirectory: string, original: string): string {
  const directory = join(dataDirectory, identityDirectory);
  return (
    `this machine is a copy of the one at ${original}, with the same identity, so its agent stops; ` +
    `to give it a new identity, remove ${directory} and ${join(dataDirectory, "muster.db*")}, ` +
    `and join with a token from ${commandName("invite")}; if the other machine is gone for good, remove ${join(directory, fileNames.copyOf)}`
  );
}

/** Marks this machine as a clone, so that the next start fails with `copied`. */
export function markIdentityAsClone(dataDirectory: string, original: string): void {
  const path = join(dataDirectory, identityDirectory, fileNames.copyOf);
  writeFileSync(path, `${original}\n`, { mode: 0o600 });
}

/**
 * Returns the stored identity, or undefined if there is none. Rejects with IdentityError `corrupt`, which
 * names the bad file, or `copied`.
 */
export async function loadIdentity(dataDirectory: string): Promise<Identity | undefined> {
  const directory = join(dataDirectory, identityDirectory);
  const found = statSync(directory, { throwIfNoEntry: false });
  if (found === undefined) return undefined;
  if ((found.mode & 0o077) !== 0)
    throw new IdentityError(
      "corrupt",
      `${directory} is accessible to other users; check that nobody has read it, then run chmod 700 on it`,
    );
  const read = (name: string): string => {
    try {
      return readFileSync(join(directory, name), "utf8");
    } catch (cause) {
      throw new IdentityError("corrupt", `cannot read ${join(directory, name)}`, { cause });
    }
  };
  if (existsSync(join(directory, fileNames.copyOf)))
    throw new IdentityError("copied", cloneMessage(dataDirectory, read(fileNames.copyOf).trim()));
  const files: IdentityFiles = {
    keyPem: read(fileNames.key),
    certificatePem: read(fileNames.certificate),
    rootPem: read(fileNames.root),
    issuingKeyPem: read(fileNames.issuingKey),
    datagramKey: new Uint8Array(Buffer.from(read(fileNames.datagramKey).trim(), "hex")),
    ...(existsSync(join(directory, fileNames.viewSize)) && { viewSize: Number(read(fileNames.viewSize)) }),
    ...(existsSync(join(directory, fileNames.restoreId)) && { restoreId: read(fileNames.restoreId) }),
  };
  return checkIdentity(
    existsSync(join(directory, fileNames.changes)) ? withChanges(files, read(fileNames.changes)) : files,
  );
}

const changesSchema = v.object({
  chain: keyChainSchema,
  certificatePem: v.string(),
  proofPem: v.exactOptional(v.string()),
});

/**
 * Applies the stored key rotations. A node that had to rejoin has a new certificate, issued by a later
 * authority.
 */
function withChanges(files: IdentityFiles, text: string): IdentityFiles {
  try {
    const { chain, certificatePem, ...proof } = v.parse(changesSchema, JSON.parse(text));
    const certificate = new X509Certificate(certificatePem);
    const issuer = chain.changes.find(({ rootPem }) =>
      certificate.verify(new X509Certificate(rootPem).publicKey),
    );
    const authority = issuer === undefined ? {} : authorityFiles(issuer);
    return { ...files, ...authority, chain, certificatePem, ...proof };
  } catch (cause) {
    throw new IdentityError("corrupt", `${fileNames.changes} of this node's identity is not readable`, {
      cause,
    });
  }
}

export function authorityFiles({
  rootPem,
  issuingKeyPem,
  datagramKey,
}: Authority): Pick<IdentityFiles, "rootPem" | "issuingKeyPem" | "datagramKey"> {
  return { rootPem, issuingKeyPem, datagramKey: new Uint8Array(Buffer.from(datagramKey, "hex")) };
}

/** Replaces the stored key rotations atomically, even across a power loss. */
export function saveKeyChanges(
  dataDirectory: string,
  changes: Pick<Identity, "chain" | "certificatePem" | "proofPem">,
): void {
  replaceFile(join(dataDirectory, identityDirectory), fileNames.changes, JSON.stringify(changes));
}

/**
 * Returns the key with which this machine uses a single-use invite. The key stays on disk until the machine has an
 * identity, because a retry after an interrupted join is accepted only with the same key.
 */
export function joinKeyFor(dataDirectory: string, inviteId: string): string {
  const path = join(dataDirectory, joinKeyName);
  const stored = existsSync(path) ? readFileSync(path, "utf8") : "";
  if (stored.startsWith(inviteId)) return stored.slice(inviteId.length);
  const keyPem = createKeyPem();
  mkdirSync(dataDirectory, { recursive: true });
  replaceFile(dataDirectory, joinKeyName, inviteId + keyPem);
  return keyPem;
}

function replaceFile(directory: string, name: string, text: string): void {
  const staged = join(directory, `${name}.part`);
  // A killed agent may have left a partly written file.
  rmSync(staged, { force: true });
  writeFileSync(staged, text, { flag: "wx", mode: 0o600, flush: true });
  renameSync(staged, join(directory, name));
  sync(directory);
}

const stagingName = new RegExp(`^${identityDirectory}\\.[0-9a-f]{12}$`);

/**
 * Validates the identity, then writes it atomically together with the extra files in `others`. Throws
 * IdentityError `exists` or `corrupt`.
 */
export function saveIdentity(
  dataDirectory: string,
  files: IdentityFiles,
  others: Readonly<Record<string, string>> = {},
): Identity {
  const identity = checkIdentity(files);
  const directory = join(dataDirectory, identityDirectory);
  mkdirSync(dataDirectory, { recursive: true });
  if (existsSync(directory)) throw new IdentityError("exists", `${directory} already holds an identity`);
  // Delete the staging directories that a killed process left behind, because they contain keys. If one
  // belongs to a concurrent writer, that writer fails without having changed anything.
  for (const name of readdirSync(dataDirectory).filter((one) => stagingName.test(one)))
    rmSync(join(dataDirectory, name), { recursive: true, force: true });
  const staging = `${directory}.${hexOf(crypto.getRandomValues(new Uint8Array(6)))}`;
  mkdirSync(staging, { mode: 0o700 });
  try {
    const write = (name: string, text: string): void =>
      writeFileSync(join(staging, name), text, { flag: "wx", mode: 0o600 });
    write(fileNames.key, files.keyPem);
    write(fileNames.certificate, files.certificatePem);
    write(fileNames.root, files.rootPem);
    write(fileNames.issuingKey, files.issuingKeyPem);
    write(fileNames.datagramKey, `${hexOf(files.datagramKey)}\n`);
    if (files.viewSize !== undefined) write(fileNames.viewSize, `${files.viewSize}\n`);
    if (files.restoreId !== undefined) write(fileNames.restoreId, files.restoreId);
    const { chain, certificatePem } = identity;
    if (chain.changes.length > 0) write(fileNames.changes, JSON.stringify({ chain, certificatePem }));
    for (const [name, text] of Object.entries(others)) write(name, text);
    // Calling fsync only after all writes lets the files share one file system journal commit.
    for (const name of readdirSync(staging)) sync(join(staging, name));
    sync(staging);
    // Fails if another process won the race, because rename cannot replace a non-empty directory.
    renameSync(staging, directory);
  } catch (cause) {
    rmSync(staging, { recursive: true, force: true });
    throw cause;
  }
  rmSync(join(dataDirectory, joinKeyName), { force: true });
  sync(dataDirectory);
  return identity;
}

/** Calls fsync, which makes a file's content or a directory's entries durable. */
function sync(path: string): void {
  const descriptor = openSync(path, "r");
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

/**
 * Checks that the key matches the certificate, and that the certificate and the issuing key match the root.
 */
function checkIdentity(files: IdentityFiles): Identity {
  const fail = (what: string, cause?: unknown): never => {
    throw new IdentityError("corrupt", what, { cause });
  };
  let root: X509Certificate;
  let certificate: X509Certificate;
  let publicKeys: { readonly node: string; readonly issuing: string };
  try {
    root = new X509Certificate(files.rootPem);
    certificate = new X509Certificate(files.certificatePem);
    publicKeys = { node: hexOfKey(files.keyPem), issuing: hexOfKey(files.issuingKeyPem) };
  } catch (cause) {
    return fail("a key or certificate of this node's identity is not readable", cause);
  }
  if (hexOf(rawOf(certificate.publicKey)) !== publicKeys.node)
    fail("the node's certificate does not match the node's key");
  if (hexOf(rawOf(root.publicKey)) !== publicKeys.issuing)
    fail("the fleet's key does not match the root certificate");
  if (!certificate.checkIssued(root) || !certificate.verify(root.publicKey))
    fail("the node's certificate belongs to another fleet");
  if (files.datagramKey.byteLength !== 32) fail("the datagram key is not 32 bytes");
  if (files.viewSize !== undefined && !isViewSize(files.viewSize)) fail("the stored view size is invalid");
  const founding = { rootPem: files.rootPem, datagramKey: hexOf(files.datagramKey) };
  const chain = files.chain ?? { founding, changes: [] };
  if (!rootsOf(chain).includes(files.rootPem)) fail(`${fileNames.changes} belongs to another fleet`);
  return {
    ...files,
    chain,
    id: nodeIdOfKey(files.keyPem),
    fleetName: root.subject.replace(/^CN=/, ""),
    fingerprint: fingerprintOf(files.rootPem),
  };
}

/**
 * Returns the identity with the fleet's current keys instead of those from when the node joined. Used to sign
 * invites and admit machines.
 */
export function issuerOf(identity: Identity, chain: KeyChain): Identity {
  const newest = chain.changes.at(-1);
  if (newest === undefined) return identity;
  return { ...identity, ...authorityFiles(newest), chain, fingerprint: fingerprintOf(newest.rootPem) };
}

/** Returns the SHA-256 of the certificate's DER form, as 64 hex digits. */
export function fingerprintOf(rootPem: string): string {
  return sha256Hex(new X509Certificate(rootPem).raw);
}

function hexOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}

function hexOfKey(keyPem: string): string {
  return hexOf(publicKeyOf(keyPem));
}
