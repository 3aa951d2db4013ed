/**
 * Who this node is and which fleet it is of, as kept in `identity/` of the data directory: a directory only the
 * owner can enter, written as a whole or not at all.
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
import { commandName } from "../../model/advice-words.ts";
import type { NodeId } from "../../model/ids.ts";
import { rootsOf, type Authority, type KeyChain } from "../../model/key-chain.ts";
import { sha256Hex } from "../../wire/digest.ts";
import { keyChainSchema } from "../../wire/key-chain.ts";
import { IdentityError } from "./identity-error.ts";
import { nodeIdOfKey, publicKeyOf, rawOf } from "./keys.ts";

export interface Identity {
  readonly id: NodeId;
  readonly fleetName: string;
  /** SHA-256 over the root certificate (DER), 64 hex digits; invites pin it. */
  readonly fingerprint: string;
  /** Ed25519, PKCS#8 PEM. */
  readonly keyPem: string;
  readonly certificatePem: string;
  readonly rootPem: string;
  /** The key behind that root: every node can invite and admit (docs/internals/decisions/0011-every-node-holds-the-issuing-key.md). */
  readonly issuingKeyPem: string;
  /** 32 bytes. */
  readonly datagramKey: Uint8Array;
  /** All keys that the fleet has had. What stands above is from when this node joined. */
  readonly chain: KeyChain;
  /** This node's certificate by the newest root; undefined when the one above is. */
  readonly proofPem?: string;
}

/** What makes an identity; the rest follows from it. */
export type IdentityFiles = Pick<
  Identity,
  "keyPem" | "certificatePem" | "rootPem" | "issuingKeyPem" | "datagramKey" | "proofPem"
> & {
  /** Undefined: the fleet has the keys that it was founded with. */
  readonly chain?: KeyChain;
};

/** In the data directory. */
export const identityDirectory = "identity";
const fileNames = {
  key: "node-key.pem",
  certificate: "node-certificate.pem",
  root: "fleet-root.pem",
  issuingKey: "fleet-key.pem",
  datagramKey: "datagram-key",
  copyOf: "copy-of",
  changes: "fleet-key-changes.json",
};

/** As if there had never been one. */
export function forgetIdentity(dataDirectory: string): void {
  rmSync(join(dataDirectory, identityDirectory), { recursive: true, force: true });
  sync(dataDirectory);
}

/** What a copy of a machine is told, by its agent's log and by the next start. `original` is where the other one answers. */
export function copyMessage(dataDirectory: string, original: string): string {
  const directory = join(dataDirectory, identityDirectory);
  return (
    `this machine is a copy of the one at ${original}, with the same identity, so its agent ends; ` +
    `for an identity of its own remove ${directory} and ${join(dataDirectory, "muster.db*")}, ` +
    `and join with a token from ${commandName("invite")}; if the other machine is gone for good, remove ${join(directory, fileNames.copyOf)}`
  );
}

/** The next start refuses, with `copied`. */
export function disownIdentity(dataDirectory: string, original: string): void {
  const path = join(dataDirectory, identityDirectory, fileNames.copyOf);
  writeFileSync(path, `${original}\n`, { mode: 0o600 });
}

/** Undefined when the directory holds none. Rejects with IdentityError: `corrupt` naming the file at fault, or `copied`. */
export async function loadIdentity(dataDirectory: string): Promise<Identity | undefined> {
  const directory = join(dataDirectory, identityDirectory);
  const found = statSync(directory, { throwIfNoEntry: false });
  if (found === undefined) return undefined;
  if ((found.mode & 0o077) !== 0)
    throw new IdentityError(
      "corrupt",
      `others may enter ${directory}; run chmod 700 on it after making sure nobody did`,
    );
  const read = (name: string): string => {
    try {
      return readFileSync(join(directory, name), "utf8");
    } catch (cause) {
      throw new IdentityError("corrupt", `cannot read ${join(directory, name)}`, { cause });
    }
  };
  if (existsSync(join(directory, fileNames.copyOf)))
    throw new IdentityError("copied", copyMessage(dataDirectory, read(fileNames.copyOf).trim()));
  const files: IdentityFiles = {
    keyPem: read(fileNames.key),
    certificatePem: read(fileNames.certificate),
    rootPem: read(fileNames.root),
    issuingKeyPem: read(fileNames.issuingKey),
    datagramKey: new Uint8Array(Buffer.from(read(fileNames.datagramKey).trim(), "hex")),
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

/** A node that had to join anew has another certificate than it began with, by a later authority. */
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

function authorityFiles({
  rootPem,
  issuingKeyPem,
  datagramKey,
}: Authority): Pick<IdentityFiles, "rootPem" | "issuingKeyPem" | "datagramKey"> {
  return { rootPem, issuingKeyPem, datagramKey: new Uint8Array(Buffer.from(datagramKey, "hex")) };
}

/** In place of those that were there, or not at all: also when the machine loses power now. */
export function saveKeyChanges(
  dataDirectory: string,
  changes: Pick<Identity, "chain" | "certificatePem" | "proofPem">,
): void {
  const directory = join(dataDirectory, identityDirectory);
  const staged = join(directory, `${fileNames.changes}.part`);
  // What a killed agent was writing may be there, of whatever length.
  rmSync(staged, { force: true });
  writeFileSync(staged, JSON.stringify(changes), { flag: "wx", mode: 0o600, flush: true });
  renameSync(staged, join(directory, fileNames.changes));
  sync(directory);
}

const stagingName = new RegExp(`^${identityDirectory}\\.[0-9a-f]{12}$`);

/** Checks, then writes all or nothing, `others` by their names included. Throws IdentityError `exists` or `corrupt`. */
export function saveIdentity(
  dataDirectory: string,
  files: IdentityFiles,
  others: Readonly<Record<string, string>> = {},
): Identity {
  const identity = checkIdentity(files);
  const directory = join(dataDirectory, identityDirectory);
  mkdirSync(dataDirectory, { recursive: true });
  if (existsSync(directory)) throw new IdentityError("exists", `${directory} already holds an identity`);
  // Keys that somebody was writing who was killed. One who still writes fails, and has changed nothing.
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
    const { chain, certificatePem } = identity;
    if (chain.changes.length > 0) write(fileNames.changes, JSON.stringify({ chain, certificatePem }));
    for (const [name, text] of Object.entries(others)) write(name, text);
    // Written first and synced then, they share the journal's commit.
    for (const name of readdirSync(staging)) sync(join(staging, name));
    sync(staging);
    // Fails if somebody else was quicker: a directory with files in it cannot be replaced.
    renameSync(staging, directory);
  } catch (cause) {
    rmSync(staging, { recursive: true, force: true });
    throw cause;
  }
  sync(dataDirectory);
  return identity;
}

/** Of a file, its content is durable then; of a directory, the names in it. */
function sync(path: string): void {
  const descriptor = openSync(path, "r");
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

/** Everything must fit together: key to certificate, certificate to root, issuing key to root. */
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
    fail("the node's certificate is not for the node's key");
  if (hexOf(rawOf(root.publicKey)) !== publicKeys.issuing)
    fail("the fleet's key is not the root certificate's");
  if (!certificate.checkIssued(root) || !certificate.verify(root.publicKey))
    fail("the node's certificate is of another fleet");
  if (files.datagramKey.byteLength !== 32) fail("the datagram key is not 32 bytes");
  const founding = { rootPem: files.rootPem, datagramKey: hexOf(files.datagramKey) };
  const chain = files.chain ?? { founding, changes: [] };
  if (!rootsOf(chain).includes(files.rootPem)) fail(`${fileNames.changes} is of another fleet`);
  return {
    ...files,
    chain,
    id: nodeIdOfKey(files.keyPem),
    fleetName: root.subject.replace(/^CN=/, ""),
    fingerprint: fingerprintOf(files.rootPem),
  };
}

/** With the keys that the fleet has now, in place of those from when the node joined: for invites, and those who come by them. */
export function issuerOf(identity: Identity, chain: KeyChain): Identity {
  const newest = chain.changes.at(-1);
  if (newest === undefined) return identity;
  return { ...identity, ...authorityFiles(newest), chain, fingerprint: fingerprintOf(newest.rootPem) };
}

/** SHA-256 over the DER form, 64 hex digits. */
export function fingerprintOf(rootPem: string): string {
  return sha256Hex(new X509Certificate(rootPem).raw);
}

function hexOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}

function hexOfKey(keyPem: string): string {
  return hexOf(publicKeyOf(keyPem));
}
