/** Detects a file's compression from its magic bytes, because file names and media types are often wrong. */

export type Packing = "gzip" | "zstd" | "xz" | "bzip2" | "lz4" | "lzip" | "compress" | "zip";

/** Magic bytes in hexadecimal. */
const marks: readonly (readonly [RegExp, Packing])[] = [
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

/** The number of leading bytes that `packingOf` needs. */
export const markBytes = 6;

/** Returns undefined if the data is uncompressed or the format is unknown. */
export function packingOf(first: Uint8Array): Packing | undefined {
  const digits = Array.from(first.subarray(0, markBytes), (byte) => byte.toString(16).padStart(2, "0")).join(
    "",
  );
  return marks.find(([mark]) => mark.test(digits))?.[1];
}
