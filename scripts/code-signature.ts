/**
 * Checks the code signature of a Mach-O executable. macOS kills a process on arm64 when it maps a page whose
 * hash differs from the signature's. The layout is that of XNU's osfmk/kern/cs_blobs.h.
 */
const machOMagic = 0xfeedfacf;
const machOHeaderSize = 32;
const codeSignatureCommand = 0x1d;
const superBlobMagic = 0xfade0cc0;
const codeDirectoryMagic = 0xfade0c02;
const sha256Type = 2;
const sha256Size = 32;

/** Returns the number of signed pages. Throws unless the signature has the right hash of every page before it. */
export function checkCodeSignature(file: Buffer): number {
  const signatureOffset = findSignature(file);
  const directory = findCodeDirectory(file.subarray(signatureOffset));
  const hashOffset = directory.readUInt32BE(16);
  const pages = directory.readUInt32BE(28);
  const signed = file.subarray(0, directory.readUInt32BE(32));
  const pageSize = 2 ** directory.readUInt8(39);
  if (directory.readUInt8(37) !== sha256Type) throw new Error("the code signature does not use SHA-256");
  if (signed.length !== signatureOffset || pages !== Math.ceil(signed.length / pageSize))
    throw new Error("the code signature does not cover the whole executable");
  for (let page = 0; page < pages; page++) {
    const actual = Bun.CryptoHasher.hash("sha256", signed.subarray(page * pageSize, (page + 1) * pageSize));
    const start = hashOffset + page * sha256Size;
    if (!actual.equals(directory.subarray(start, start + sha256Size)))
      throw new Error(
        `the code signature has a wrong hash for page ${page}, so macOS would kill the program`,
      );
  }
  return pages;
}

/** Returns the signature's offset in the file. Load commands are little-endian, unlike the signature. */
function findSignature(file: Buffer): number {
  if (file.readUInt32LE(0) !== machOMagic) throw new Error("the file is not a 64-bit Mach-O executable");
  let command = machOHeaderSize;
  for (let left = file.readUInt32LE(16); left > 0; left--, command += file.readUInt32LE(command + 4)) {
    if (file.readUInt32LE(command) !== codeSignatureCommand) continue;
    const offset = file.readUInt32LE(command + 8);
    if (offset + file.readUInt32LE(command + 12) !== file.length)
      throw new Error("the code signature does not end where the file ends");
    return offset;
  }
  throw new Error("the executable has no code signature");
}

function findCodeDirectory(signature: Buffer): Buffer {
  const count = signature.readUInt32BE(0) === superBlobMagic ? signature.readUInt32BE(8) : 0;
  for (let index = 0; index < count; index++) {
    const blob = signature.subarray(signature.readUInt32BE(16 + index * 8));
    if (blob.readUInt32BE(0) === codeDirectoryMagic) return blob;
  }
  throw new Error("the code signature has no code directory");
}
