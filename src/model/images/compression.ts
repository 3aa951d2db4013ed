/** Detects a file's compression from its magic bytes, because file names and media types are often wrong. */

export type Compression = "gzip" | "zstd" | "xz" | "bzip2" | "lz4" | "lzip" | "compress" | "zip";

/** Magic bytes in hexadecimal. */
const magicBytes: readonly (readonly [RegExp, Compression])[] = [
  [/^1f8b/, "gzip"],
  // The second alternative is a skippable frame (RFC 8878, 3.1.2), with which some encoders start.
  [/^(28b52ffd|5.2a4d18)/, "zstd"],
  [/^fd377a585a00/, "xz"],
  [/^425a68/, "bzip2"],
  [/^04224d18/, "lz4"],
  [/^4c5a4950/, "lzip"],
  [/^1f9d/, "compress"],
  [/^504b0304/, "zip"],
];

/** The number of leading bytes that `compressionOf` needs. */
export const magicByteCount = 6;

/** Returns undefined if the data is uncompressed or the format is unknown. */
export function compressionOf(first: Uint8Array): Compression | undefined {
  const digits = Array.from(first.subarray(0, magicByteCount), (byte) =>
    byte.toString(16).padStart(2, "0"),
  ).join("");
  return magicBytes.find(([mark]) => mark.test(digits))?.[1];
}
