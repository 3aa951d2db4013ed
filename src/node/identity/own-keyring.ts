/** The production keyring, which generates real keys and stores them with the node's identity. */
import type { KeyChain } from "../../model/fleet/key-chain.ts";
import { keyProofOf } from "../../wire/membership/key-chain.ts";
import { issueNodeCertificate } from "./certificates.ts";
import { createAuthority } from "./bootstrap-fleet.ts";
import { saveKeyChanges, type Identity } from "./identity.ts";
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
