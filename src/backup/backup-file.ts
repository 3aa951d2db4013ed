/**
 * The backup file format (docs/guides/backup.md): a JSON header line, followed by the content as JSON,
 * encrypted with a passphrase. Files of earlier releases may be unencrypted.
 */
import { runFields } from "../wire/schemas/job.ts";
import { createCipheriv, createDecipheriv, randomBytes, scryptSync } from "node:crypto";
import * as v from "valibot";
import type { AccessView } from "../model/permissions/access.ts";
import { ProblemError } from "../model/problems/problem.ts";
import type { NamedQuota } from "../model/quota/quota.ts";
import type { IdentityFiles } from "../node/identity/identity.ts";
import {
  usersSchema,
  quotasSchema,
  type SavedDeployment,
  savedCopiesSchema,
} from "../node/identity/pending-restore.ts";
import { sha256Hex } from "../wire/encoding/digest.ts";
import { keyChainSchema, viewSizeSchema } from "../wire/membership/key-chain.ts";
import { pinsSchema } from "../wire/schemas/domain.ts";
import { closedObject } from "../manifest/validation/check.ts";
import { checkDocument } from "../manifest/validation/errors.ts";
import { formatPath, type PathKey } from "../manifest/field-path.ts";
import type { SavedStore } from "../model/storage/store.ts";
import { savedStoreSchema } from "../node/identity/saved-store.ts";
import type { SavedDocument } from "../model/storage/document.ts";
import { savedDocumentEntries } from "../wire/views/documents.ts";
import { storedSpecSchema } from "../server/requests/spec-body.ts";

/** The keys and certificates with which a fleet's machines and invites authenticate each other. */
export type FleetKeys = Pick<
  IdentityFiles,
  "rootPem" | "issuingKeyPem" | "datagramKey" | "chain" | "viewSize"
>;

export interface Backup {
  readonly fleet: FleetKeys;
  /**
   * The addresses of the fleet's nodes. A restore probes the addresses to check that no node is still
   * running.
   */
  readonly members: readonly BackupMember[];
  readonly deployments: readonly SavedDeployment[];
  /** `NAMESPACE/NAME` of the deployments whose spec no node could provide. */
  readonly missing: readonly string[];
  /** The users' access grants. Absent if no user was ever granted access. */
  readonly people?: AccessView;
  /** The namespace quotas. Absent if there are none. */
  readonly quotas?: readonly NamedQuota[];
  /** The key-value stores. Absent if there are none. */
  readonly stores?: readonly SavedStore[];
  readonly documents?: readonly SavedDocument[];
}

export interface BackupMember {
  readonly name: string;
  readonly addresses: readonly string[];
}

const format = "muster-backup";
/** The version of the file format. Increment it for every change that an older release would misread. */
const version = 2;
/** A file of this version has the same content, but never a rotated key for secrets. */
const firstVersion = 1;
/**
 * Maximum size of a backup file. This holds thousands of typical documents, yet is small enough to read
 * into memory in one piece.
 */
export const backupBytesMax = 128 * 1024 * 1024;
const headerBytesMax = 4096;

const newer = "restore it with the version that wrote it, or a newer one";

const kindSchema = v.object({ format: v.literal(format), version: v.number() });
const headerSchema = v.object({
  sha256: v.string(),
  encrypted: v.exactOptional(v.object({ salt: v.string(), nonce: v.string() })),
});

const pem = v.pipe(v.string(), v.maxLength(65_536));
const contentSchema = closedObject({
  fleet: closedObject({
    rootPem: pem,
    issuingKeyPem: pem,
    datagramKey: v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/)),
    chain: v.exactOptional(keyChainSchema),
    viewSize: v.exactOptional(viewSizeSchema),
  }),
  members: v.array(closedObject({ name: v.string(), addresses: v.array(v.string()) })),
  deployments: v.array(
    closedObject({
      epoch: v.pipe(v.number(), v.safeInteger(), v.minValue(1)),
      spec: storedSpecSchema,
      pins: v.exactOptional(pinsSchema),
      copies: v.exactOptional(savedCopiesSchema),
      dataNodes: v.exactOptional(savedCopiesSchema),
      lastRun: v.exactOptional(v.object(runFields)),
      isClosed: v.exactOptional(v.literal(true)),
    }),
  ),
  missing: v.array(v.string()),
  people: v.exactOptional(usersSchema),
  quotas: v.exactOptional(quotasSchema),
  stores: v.exactOptional(v.array(savedStoreSchema)),
  documents: v.exactOptional(v.array(v.strictObject(savedDocumentEntries))),
});

/** Serializes a backup. Throws ProblemError if the result exceeds `backupBytesMax`. */
export function writeBackup(backup: Backup, passphrase: string, savedAtMs: number): Uint8Array {
  const { fleet, members, deployments, missing, people: users, quotas, stores, documents } = backup;
  const datagramKey = Buffer.from(fleet.datagramKey).toString("hex");
  const { rootPem, issuingKeyPem, chain } = fleet;
  // `chain` is the history of key rotations. Without a rotation, it follows from the other keys.
  const changes = chain === undefined || chain.changes.length === 0 ? {} : { chain };
  const keys = { rootPem, issuingKeyPem, datagramKey, ...changes, viewSize: fleet.viewSize };
  const content = Buffer.from(
    `${JSON.stringify({ fleet: keys, members, deployments, missing, people: users, quotas, stores, documents })}\n`,
  );
  const { bytes, encrypted } = encrypt(content, passphrase);
  const savedAt = new Date(savedAtMs).toISOString();
  const header = JSON.stringify({ format, version, savedAt, sha256: sha256Hex(bytes), encrypted });
  const file = Buffer.concat([Buffer.from(`${header}\n`), bytes]);
  if (file.byteLength <= backupBytesMax) return file;
  throw new ProblemError({
    code: "unsupported",
    message: `the deployment specs${stores === undefined ? "" : " and stores"}${documents === undefined ? "" : " and documents"} take ${Math.ceil(file.byteLength / 2 ** 20)} MiB, but a backup is limited to ${backupBytesMax / 2 ** 20} MiB`,
    next: "move large deployment files and large store values into an image or a volume, and delete unused documents",
  });
}

/**
 * Parses a backup. `name` is the file name for error messages. Throws ProblemError if the file is not a
 * backup, is damaged, or cannot be decrypted.
 */
export function readBackup(file: Uint8Array, name: string, passphrase: string | undefined): Backup {
  const end = file.subarray(0, headerBytesMax).indexOf(0x0a);
  const firstLine = jsonOf(file.subarray(0, Math.max(0, end)));
  const kind = v.safeParse(kindSchema, firstLine);
  if (!kind.success)
    throw refusal(`${name} is not a fleet backup`, "specify a file written by muster backup");
  if (![firstVersion, version].includes(kind.output.version))
    throw refusal(
      `${name} has format ${kind.output.version}, and this version of Muster reads formats ${firstVersion} and ${version}`,
      newer,
    );
  const header = v.safeParse(headerSchema, firstLine);
  const bytes = file.subarray(end + 1);
  if (!header.success || sha256Hex(bytes) !== header.output.sha256)
    throw refusal(
      `${name} is damaged or incomplete: its content does not match its checksum`,
      "use another copy",
    );
  const { encrypted } = header.output;
  const content = encrypted === undefined ? bytes : decrypted(bytes, encrypted, name, passphrase);
  const checked = checkDocument(contentSchema, {
    value: jsonOf(content),
    place: (path: readonly PathKey[]) => ({ file: name, path: formatPath(path) }),
  });
  if (!checked.ok)
    throw new ProblemError({
      code: "invalid-request",
      message: `${name} contains fields that this version of Muster does not support`,
      places: checked.error,
      next: newer,
    });
  const { fleet, ...rest } = checked.value;
  const datagramKey = new Uint8Array(Buffer.from(fleet.datagramKey, "hex"));
  return { fleet: { ...fleet, datagramKey }, ...rest };
}

function refusal(message: string, next: string): ProblemError {
  return new ProblemError({ code: "invalid-request", message, next });
}

function jsonOf(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString());
  } catch {
    return undefined;
  }
}

/**
 * scrypt parameters: each passphrase guess costs 32 MiB and about a third of a second. The parameters are not
 * stored in the file, so changing them changes the file format.
 */
const scryptCost = { N: 2 ** 15, r: 8, p: 3, maxmem: 64 * 1024 * 1024 };
const tagBytes = 16;

interface Encrypted {
  readonly salt: string;
  readonly nonce: string;
}

function encrypt(
  content: Uint8Array,
  passphrase: string,
): { readonly bytes: Uint8Array; readonly encrypted: Encrypted } {
  const [salt, nonce] = [randomBytes(16), randomBytes(12)];
  const cipher = createCipheriv("aes-256-gcm", scryptSync(passphrase, salt, 32, scryptCost), nonce);
  const bytes = Buffer.concat([cipher.update(content), cipher.final(), cipher.getAuthTag()]);
  return { bytes, encrypted: { salt: salt.toString("base64"), nonce: nonce.toString("base64") } };
}

function decrypted(
  bytes: Uint8Array,
  encrypted: Encrypted,
  name: string,
  passphrase: string | undefined,
): Uint8Array {
  if (passphrase === undefined)
    throw refusal(
      `${name} is encrypted`,
      "pass the file that contains its passphrase with --passphrase-file",
    );
  const key = scryptSync(passphrase, Buffer.from(encrypted.salt, "base64"), 32, scryptCost);
  try {
    const nonce = Buffer.from(encrypted.nonce, "base64");
    const decipher = createDecipheriv("aes-256-gcm", key, nonce, { authTagLength: tagBytes });
    decipher.setAuthTag(bytes.subarray(-tagBytes));
    return Buffer.concat([decipher.update(bytes.subarray(0, -tagBytes)), decipher.final()]);
  } catch {
    // In earlier backups, the byte order mark of the passphrase's file is part of the passphrase.
    if (!passphrase.startsWith("\uFEFF")) return decrypted(bytes, encrypted, name, `\uFEFF${passphrase}`);
    throw refusal(`wrong passphrase for ${name}`, "use the passphrase that the backup was written with");
  }
}
