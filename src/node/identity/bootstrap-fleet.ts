/** Fleet bootstrap: creates the fleet's keys, its root certificate and the identity of its first member. */
import { errorMessage } from "../../model/error-message.ts";
import { createRootCertificate, issueNodeCertificate } from "./certificates.ts";
import { IdentityError } from "./identity-error.ts";
import { saveIdentity, type Identity, type IdentityFiles } from "./identity.ts";
import type { Authority } from "../../model/fleet/key-chain.ts";
import { createKeyPem, nodeIdOfKey, publicKeyOf } from "./keys.ts";

interface FleetOptions {
  readonly name: string;
  readonly viewSize?: number | undefined;
}

/**
 * Creates a fleet and saves the identity of its first member in the data directory. Rejects with
 * IdentityError `failed`.
 */
export async function bootstrapFleet(dataDirectory: string, options: FleetOptions): Promise<Identity> {
  try {
    return saveIdentity(dataDirectory, { ...(await createFleet(options)), viewSize: options.viewSize });
  } catch (cause) {
    const reason = errorMessage(cause);
    throw new IdentityError("failed", `cannot create a fleet in ${dataDirectory}: ${reason}`, { cause });
  }
}

/** Creates the keys and certificates of a fleet and its first member. */
export async function createFleet(options: FleetOptions): Promise<IdentityFiles> {
  const { rootPem, issuingKeyPem, datagramKey } = await createAuthority(options);
  const keyPem = createKeyPem();
  const certificatePem = await issueNodeCertificate({
    id: nodeIdOfKey(keyPem),
    publicKey: publicKeyOf(keyPem),
    rootPem,
    issuingKeyPem,
  });
  return {
    keyPem,
    certificatePem,
    rootPem,
    issuingKeyPem,
    datagramKey: new Uint8Array(Buffer.from(datagramKey, "hex")),
  };
}

/**
 * Creates a fleet's credentials: the certificate authority that signs node certificates, and the key that
 * protects gossip datagrams.
 */
export async function createAuthority({ name }: FleetOptions): Promise<Authority> {
  const issuingKeyPem = createKeyPem();
  const publicKey = publicKeyOf(issuingKeyPem);
  const rootPem = await createRootCertificate({ fleetName: name, issuingKeyPem, publicKey });
  const datagramKey = Buffer.from(crypto.getRandomValues(new Uint8Array(32))).toString("hex");
  return { rootPem, issuingKeyPem, datagramKey };
}
