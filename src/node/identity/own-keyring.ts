/** The production keyring, which generates real keys and stores them with the node's identity. */
import type { KeyChain } from "../../model/fleet/key-chain.ts";
import { keyProofOf } from "../../wire/membership/key-chain.ts";
import type { Logger } from "../../ports/logger.ts";
import { isDated, issueNodeCertificate } from "./certificates.ts";
import { createAuthority } from "./bootstrap-fleet.ts";
import { saveCertificate, saveKeyChanges, type Identity } from "./identity.ts";
import { Keyring } from "./keyring.ts";
import { publicKeyOf } from "./keys.ts";

/** A machine that has missed this many key changes may need an invite to return. */
const keyProofsMax = 64;

export interface OwnKeyring {
  readonly keyring: Keyring;
  /** Returns the current chain, and the certificates that go with it. */
  readonly keys: () => Pick<Identity, "chain" | "certificatePem" | "proofPem">;
}

export function openKeyring(identity: Identity, dataDirectory: string): OwnKeyring {
  let keys: ReturnType<OwnKeyring["keys"]> = identity;
  const keyring = new Keyring(
    {
      createAuthority: () => createAuthority({ name: identity.fleetName }),
      save: async (chain) => {
        const certificatePem =
          identity.viewSize === undefined ? identity.certificatePem : await reissue(identity, chain);
        const next = { chain, certificatePem, proofPem: await proofOf(identity, chain) };
        saveKeyChanges(dataDirectory, next);
        keys = next;
      },
    },
    identity.chain,
  );
  return { keyring, keys: () => keys };
}

/**
 * Replaces the certificates that an earlier release has issued with ones that never expire, so that members
 * with that release accept this node at any date. The key and the issuer stay the same.
 */
export async function withoutExpiry(
  identity: Identity,
  dataDirectory: string,
  logger: Logger,
): Promise<Identity> {
  const { chain, proofPem } = identity;
  if (!isDated(identity.certificatePem) && (proofPem === undefined || !isDated(proofPem))) return identity;
  const certificates = {
    certificatePem: await reissue(identity, chain),
    ...(proofPem !== undefined && { proofPem: await proofOf(identity, chain) }),
  };
  try {
    if (chain.changes.length === 0) saveCertificate(dataDirectory, certificates.certificatePem);
    else saveKeyChanges(dataDirectory, { chain, ...certificates });
  } catch (error) {
    logger.warn("cannot store this node's new certificate; the next start tries again", {
      error: String(error),
    });
  }
  return { ...identity, ...certificates };
}

/**
 * Issues the certificate for other members. With partial views, the certificate proves that this node has the
 * new keys. The issuer stays the same, so that members without the new keys can still verify it.
 */
function reissue(identity: Identity, { changes }: KeyChain): Promise<string> {
  const proved = identity.viewSize === undefined ? [] : changes.slice(-keyProofsMax);
  const extraNames = proved.map((change) => keyProofOf(change, identity.id));
  const publicKey = publicKeyOf(identity.keyPem);
  return issueNodeCertificate({ ...identity, publicKey, extraNames });
}

/**
 * Issues this node a certificate from the newest root. With that certificate, the node proves to a joining
 * machine that it belongs to the fleet that the machine's invite pins.
 */
async function proofOf({ id, keyPem }: Identity, { changes }: KeyChain): Promise<string> {
  const newest = changes.at(-1);
  if (newest === undefined) throw new Error("cannot save a key chain that contains no key rotation");
  const { rootPem, issuingKeyPem } = newest;
  return issueNodeCertificate({
    id,
    publicKey: publicKeyOf(keyPem),
    rootPem,
    issuingKeyPem,
  });
}
