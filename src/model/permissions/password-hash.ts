/** Redacts crypt(3) and htpasswd password hashes, which would let a reader crack the password offline. */

export const passwordHashes = /\$(?:[1567y]|2[abxy]|gy|apr1)\$[\w$./=+]{8,}|\{SHA\}[\w+/=]{8,}/g;

export function withoutHashes(text: string, standIn: string): string {
  return text.replace(passwordHashes, () => standIn);
}
