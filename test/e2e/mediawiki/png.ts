/** Images for uploads. */
import { crc32, deflateSync } from "node:zlib";
import { createRng } from "../../../src/core/rng.ts";

const [width, height] = [400, 50];

function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

function chunk(type: string, ...parts: readonly Uint8Array[]): Buffer {
  const body = Buffer.concat([Buffer.from(type), ...parts]);
  return Buffer.concat([uint32(body.length - type.length), body, uint32(crc32(body))]);
}

/** Returns a greyscale PNG of 20 kB. Its pixels are letters, because MediaWiki rejects bytes that resemble a script. */
export function pngOf(seed: number): Buffer {
  const rng = createRng(seed);
  // The first byte of a row selects no filter.
  const rows = Uint8Array.from({ length: (width + 1) * height }, (_, at) =>
    at % (width + 1) === 0 ? 0 : 97 + rng.int(26),
  );
  return Buffer.concat([
    Buffer.from("89504e470d0a1a0a", "hex"),
    chunk("IHDR", uint32(width), uint32(height), Uint8Array.of(8, 0, 0, 0, 0)),
    chunk("IDAT", deflateSync(rows, { level: 0 })),
    chunk("IEND"),
  ]);
}
