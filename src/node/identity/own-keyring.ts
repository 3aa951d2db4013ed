/** The production keyring, which generates real keys and stores them with the node's identity. */
import type { KeyChain } from "../../model/fleet/key-chain.ts";
import { issueNodeCertificate } from "./certificates.ts";
import { createAuthority } from "./bootstrap-fleet.ts";
import { saveKeyChanges, type Identity } from "./identity.ts";
import { Keyring } from "./keyring.ts";
import { publicKeyOf } from "./keys.ts";

export interface OwnKeyring {
  readonly keyring: Keyring;
  /** Returns this node's certificate issued by the newest root, like `Identity.proofPem`. */
  readonly proof: () => string | undefined;
}

export function openKeyring(identity: Identity, dataDirectory: string): OwnKeyring {
  let { proofPem } = identity;
  const keyring = new Keyring(
    {
      createAuthority: () => createAuthority({ name: identity.fleetName, nowMs: Date.now() }),
      save: async (chain) => {
        const proof = await proofOf(identity, chain);
        saveKeyChanges(dataDirectory, { chain, certificatePem: identity.certificatePem, proofPem: proof });
        proofPem = proof;
      },
    },
    identity.chain,
  );
  return { keyring, proof: () => proofPem };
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
    nowMs: Date.now(),
  });
}
