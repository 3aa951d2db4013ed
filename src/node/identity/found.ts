/** Founding a fleet: its keys, its root, and the identity of its first member. */
import { errorMessage } from "../../model/error-message.ts";
import { createRootCertificate, issueNodeCertificate } from "./certificates.ts";
import { IdentityError } from "./identity-error.ts";
import { saveIdentity, type Identity, type IdentityFiles } from "./identity.ts";
import type { Authority } from "../../model/key-chain.ts";
import { createKeyPem, nodeIdOfKey, publicKeyOf } from "./keys.ts";

interface FleetOptions {
  readonly name: string;
  readonly nowMs: number;
}

/** Makes the owner of the data directory the first member of a new fleet. Rejects with IdentityError `failed`. */
export async function foundFleet(dataDirectory: string, options: FleetOptions): Promise<Identity> {
  try {
    return saveIdentity(dataDirectory, await createFleet(options));
  } catch (cause) {
    const reason = errorMessage(cause);
    throw new IdentityError("failed", `no fleet could be founded in ${dataDirectory}: ${reason}`, { cause });
  }
}

/** Keys and certificates of a fleet and its first member. */
export async function createFleet(options: FleetOptions): Promise<IdentityFiles> {
  const { nowMs } = options;
  const { rootPem, issuingKeyPem, datagramKey } = await createAuthority(options);
  const keyPem = createKeyPem();
  const certificatePem = await issueNodeCertificate({
    id: nodeIdOfKey(keyPem),
    publicKey: publicKeyOf(keyPem),
    rootPem,
    issuingKeyPem,
    nowMs,
  });
  return {
    keyPem,
    certificatePem,
    rootPem,
    issuingKeyPem,
    datagramKey: new Uint8Array(Buffer.from(datagramKey, "hex")),
  };
}

/** What lets machines into a fleet. */
export async function createAuthority({ name, nowMs }: FleetOptions): Promise<Authority> {
  const issuingKeyPem = createKeyPem();
  const publicKey = publicKeyOf(issuingKeyPem);
  const rootPem = await createRootCertificate({ fleetName: name, issuingKeyPem, publicKey, nowMs });
  const datagramKey = Buffer.from(crypto.getRandomValues(new Uint8Array(32))).toString("hex");
  return { rootPem, issuingKeyPem, datagramKey };
}
