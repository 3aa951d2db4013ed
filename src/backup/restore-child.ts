/**
 * `muster internal-restore`: makes this machine the first node of the fleet that a backup describes. The
 * agent runs this command as a short-lived child process, so that the backup, its passphrase and the X.509
 * library do not stay in the agent's memory.
 */
import { closeSync, constants, fstatSync, openSync, readFileSync } from "node:fs";
import * as v from "valibot";
import { errorCode, errorMessage } from "../model/error-message.ts";
import { ProblemError, type Problem } from "../model/problems/problem.ts";
import { shortList } from "../model/short-list.ts";
import { issueNodeCertificate } from "../node/identity/certificates.ts";
import { createAuthority } from "../node/identity/bootstrap-fleet.ts";
import {
  authorityFiles,
  fingerprintOf,
  saveIdentity,
  type IdentityFiles,
} from "../node/identity/identity.ts";
import type { JoinDial } from "../node/identity/join.ts";
import { createKeyPem, nodeIdOfKey, publicKeyOf } from "../node/identity/keys.ts";
import { restoredFiles } from "../node/identity/pending-restore.ts";
import { accessNote } from "./access-note.ts";
import { backupBytesMax, readBackup, type BackupMember, type FleetKeys } from "./backup-file.ts";
import { withRestoreMarkers } from "./restore-markers.ts";

const requestSchema = v.object({
  /**
   * If omitted, the child only checks that the backup is readable and that no node of the backed-up fleet is
   * running. The child then prints the note about access.
   */
  dataDirectory: v.exactOptional(v.string()),
  file: v.string(),
  /** Accepts a backup that lacks a part of the fleet. */
  isPartial: v.optional(v.boolean()),
  /** Replaces the view size of the backup. */
  viewSize: v.optional(v.number()),
  passphrase: v.exactOptional(v.string()),
});
export type RestoreRequest = Readonly<v.InferOutput<typeof requestSchema>>;

/**
 * Runs the restore and returns the exit code. The request comes on standard input, which is empty if the
 * parent agent has exited in the meantime. A failure is written to standard output as a JSON `Problem`.
 */
export async function restoreMain(dial: JoinDial): Promise<number> {
  const text = await Bun.stdin.text();
  if (text === "") return 0;
  try {
    const { dataDirectory, file, isPartial, passphrase, viewSize } = v.parse(requestSchema, JSON.parse(text));
    const { fleet, members, ...saved } = readBackup(readAll(file), file, passphrase);
    if (isPartial !== true) refuseGaps(file, saved.missing);
    const addresses = members.flatMap((member) => member.addresses);
    if (dataDirectory === undefined) {
      await throwIfMembersAlive(file, fingerprintOf(fleet.rootPem), members, dial);
      await Bun.write(Bun.stdout, accessNote(saved.people?.access ?? []));
    } else {
      const keys =
        viewSize === undefined || viewSize === fleet.viewSize ? fleet : await resized(fleet, viewSize);
      saveIdentity(
        dataDirectory,
        await newMember(keys),
        restoredFiles({ ...saved, addresses, documents: withRestoreMarkers(saved) }),
      );
    }
    return 0;
  } catch (error) {
    const problem: Problem =
      error instanceof ProblemError ? error.problem : { code: "internal", message: errorMessage(error) };
    await Bun.write(Bun.stdout, JSON.stringify(problem));
    return 1;
  }
}

function refuseGaps(file: string, missing: readonly string[]): void {
  if (missing.length > 0)
    throw new ProblemError({
      code: "conflict",
      message: `nothing was restored: ${file} lacks ${shortList(missing, 5)}`,
      next: "restore a complete backup, or add --partial",
    });
}

/** Changes the view size. New keys exclude all former machines, which still have the old size. */
async function resized({ chain, rootPem, datagramKey }: FleetKeys, viewSize: number): Promise<FleetKeys> {
  const authority = await createAuthority({ name: "muster" });
  const founding = chain?.founding ?? { rootPem, datagramKey: Buffer.from(datagramKey).toString("hex") };
  const forgotten = { id: "0".repeat(32), name: "former-machines", atMs: Date.now() };
  const changes = [...(chain?.changes ?? []), { ...authority, forgotten }].map((one) => ({
    ...one,
    members: [],
    known: [],
  }));
  return { ...authorityFiles(authority), chain: { ...chain, founding, changes }, viewSize };
}

function readAll(path: string): Uint8Array {
  let file: number;
  try {
    // Without O_NONBLOCK, opening a named pipe would block until it has a writer.
    file = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  } catch (error) {
    throw new ProblemError({
      code: "invalid-request",
      message: `cannot read the backup: ${errorMessage(error)}`,
      next: "set --restore to a file that muster backup wrote",
    });
  }
  try {
    const stat = fstatSync(file);
    if (stat.isFile() && stat.size <= backupBytesMax) return readFileSync(file);
    throw new ProblemError({
      code: "invalid-request",
      message: stat.isFile()
        ? `${path} is too large to be a backup: ${Math.ceil(stat.size / 2 ** 20)} MiB`
        : `${path} is not a regular file`,
      next: "set --restore to a file that muster backup wrote",
    });
  } finally {
    closeSync(file);
  }
}

/** Timeout for probing one member's address. Probing a machine that is powered off takes this long. */
const probeTimeoutMs = 2_000;

/**
 * Throws if a node of the backed-up fleet is still running. The restored fleet has the same keys, so the two
 * fleets would merge, and the older specs from the backup would replace the running specs.
 */
async function throwIfMembersAlive(
  file: string,
  fingerprint: string,
  members: readonly BackupMember[],
  dial: JoinDial,
): Promise<void> {
  const isMember = (address: string): Promise<boolean> =>
    dial(address, { fingerprint, request: new Uint8Array(), timeoutMs: probeTimeoutMs }).then(
      () => true,
      // `dial` sends the (empty, and therefore invalid) join request only after the peer has proved that it
      // belongs to the backed-up fleet. A `refused` error thus comes from a live node of that fleet.
      (error: unknown) => errorCode(error) === "refused",
    );
  const probes = members.flatMap(({ name, addresses }) => addresses.map((address) => ({ name, address })));
  const results = await Promise.all(probes.map(({ address }) => isMember(address)));
  const alive = probes.filter((_, at) => results[at]).map(({ name, address }) => `${name} (${address})`);
  if (alive.length === 0) return;
  throw new ProblemError({
    code: "conflict",
    message: `nothing was restored: machines of the fleet in ${file} are still running: ${alive.slice(0, 5).join(", ")}`,
    next: "join this machine to that fleet with an invite; or run muster down on each running machine, and then restore again",
  });
}

/**
 * Creates a new node identity, certified like that of a joining node, so two machines restored from one file
 * are distinct nodes.
 */
async function newMember(fleet: FleetKeys): Promise<IdentityFiles> {
  const keyPem = createKeyPem();
  const certificatePem = await issueNodeCertificate({
    id: nodeIdOfKey(keyPem),
    publicKey: publicKeyOf(keyPem),
    rootPem: fleet.rootPem,
    issuingKeyPem: fleet.issuingKeyPem,
  });
  return { keyPem, certificatePem, ...fleet, restoreId: crypto.randomUUID() };
}
