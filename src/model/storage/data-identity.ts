/** The identity of a volume's data. A name can come to mean other data, so deletions and retention use the identity. */

/** 16 random hexadecimal digits, with a prefix if the volume already had data when it got its identity. */
export type DataIdentity = string;

/** By the volume's name in the mounts. A volume without an identity has no entry. */
export type DataIdentities = Readonly<Record<string, DataIdentity>>;

export const dataIdentityPattern = /^(adopted-)?[0-9a-f]{16}$/;

/** Returns whether the data is older than its identity, so that backups without an identity may be of this data. */
export function isAdopted(identity: DataIdentity): boolean {
  return identity.startsWith("adopted-");
}

export function newIdentity(
  entropy: { bytes(count: number): Uint8Array },
  options: { readonly isAdopted: boolean },
): DataIdentity {
  return `${options.isAdopted ? "adopted-" : ""}${entropy.bytes(8).toHex()}`;
}
