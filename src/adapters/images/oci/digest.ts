import { ImageError } from "../../../ports/image-store.ts";

export function sha256(bytes: Uint8Array): string {
  return `sha256:${Bun.CryptoHasher.hash("sha256", bytes, "hex")}`;
}

export function digestMismatch(expected: string, actual: string): ImageError {
  return new ImageError(`image content digest mismatch: expected ${expected}, got ${actual}`, {
    code: "digest-mismatch",
    expected,
    actual,
  });
}
