/**
 * A minimal TLS 1.3 client (RFC 8446) for loopback. TLS libraries refuse to load a key that does not match its
 * certificate, so they cannot test a server's check of that match.
 */
import {
  createCipheriv,
  createDecipheriv,
  createHash,
  createHmac,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
  randomBytes,
  sign,
  X509Certificate,
} from "node:crypto";
import { connect } from "node:net";

const hex = (text: string): Buffer => Buffer.from(text.replaceAll(" ", ""), "hex");
const sha256 = (...parts: Buffer[]): Buffer => createHash("sha256").update(Buffer.concat(parts)).digest();
const hmac = (key: Buffer, data: Buffer): Buffer => createHmac("sha256", key).update(data).digest();

/** Returns `head`, the length of the parts in `lengthBytes` bytes, and the parts. */
function sized(head: string, lengthBytes: number, ...parts: Buffer[]): Buffer {
  const [body, length] = [Buffer.concat(parts), Buffer.alloc(lengthBytes)];
  length.writeUIntBE(body.length, 0, lengthBytes);
  return Buffer.concat([hex(head), length, body]);
}

function expand(secret: Buffer, label: string, context: Buffer = hex(""), bytes = 32): Buffer {
  const info = [Buffer.of(0, bytes), sized("", 1, Buffer.from(`tls13 ${label}`)), sized("", 1, context)];
  return hmac(secret, Buffer.concat([...info, Buffer.of(1)])).subarray(0, bytes);
}

/** Returns the key and the nonce of the record with this sequence number, which must be below 256. */
function keysOf(secret: Buffer, sequence: number): [key: Buffer, nonce: Buffer] {
  const nonce = expand(secret, "iv", hex(""), 12);
  nonce.writeUInt8(nonce.readUInt8(11) ^ sequence, 11);
  return [expand(secret, "key", hex(""), 16), nonce];
}

/** Returns the plaintext of a record. Its last byte is the content type. The tag is not checked. */
function open(secret: Buffer, sequence: number, record: Buffer): Buffer {
  return createDecipheriv("aes-128-gcm", ...keysOf(secret, sequence)).update(record.subarray(5, -16));
}

async function* recordsOf(socket: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let bytes = Buffer.alloc(0);
  for await (const chunk of socket) {
    bytes = Buffer.concat([bytes, chunk]);
    while (bytes.length >= 5 && bytes.length >= 5 + bytes.readUInt16BE(3)) {
      const record = bytes.subarray(0, 5 + bytes.readUInt16BE(3));
      bytes = bytes.subarray(record.length);
      // Type 20 is the meaningless ChangeCipherSpec.
      if (record[0] !== 20) yield record;
    }
  }
}

/** Presents the certificate and signs with the key. Returns whether the server then sends application data. */
export async function handshakeAs(
  port: number,
  certificatePem: string,
  keyPem: string,
): Promise<"data" | "closed"> {
  const { publicKey, privateKey } = generateKeyPairSync("x25519");
  const spki = publicKey.export({ type: "spki", format: "der" });
  // TLS 1.3 only, with X25519, Ed25519 and AES-128-GCM.
  const extensions = hex("002b0003020304 000a00040002001d 000d000400020807 003300260024001d0020");
  const offer = [hex("00 00021301 0100"), sized("", 2, extensions, spki.subarray(-32))];
  const hello = sized("01", 3, hex("0303"), randomBytes(32), ...offer);
  const socket = connect(port, "127.0.0.1");
  socket.write(sized("160301", 2, hello));
  const records = recordsOf(socket);
  const next = async (): Promise<Buffer> => (await records.next()).value;

  const reply = (await next()).subarray(5);
  const at = reply.indexOf(hex("00330024001d0020")) + 8;
  const theirs = Buffer.concat([spki.subarray(0, -32), reply.subarray(at, at + 32)]);
  const shared = diffieHellman({
    privateKey,
    publicKey: createPublicKey({ key: theirs, type: "spki", format: "der" }),
  });
  const zeros = Buffer.alloc(32);
  const secret = hmac(expand(hmac(zeros, zeros), "derived", sha256()), shared);
  const transcript = [hello, reply];
  const clientSecret = expand(secret, "c hs traffic", sha256(...transcript));
  const serverSecret = expand(secret, "s hs traffic", sha256(...transcript));
  // The server's messages end with Finished, which has type 20 and 32 bytes.
  for (let sequence = 0; !Buffer.concat(transcript).subarray(-36, -32).equals(hex("14000020")); sequence++)
    transcript.push(open(serverSecret, sequence, await next()).subarray(0, -1));
  const master = hmac(expand(secret, "derived", sha256()), zeros);
  const dataSecret = expand(master, "s ap traffic", sha256(...transcript));

  const ownFrom = transcript.length;
  const entry = sized("", 3, new X509Certificate(certificatePem).raw);
  transcript.push(sized("0b", 3, hex("00"), sized("", 3, entry, hex("0000"))));
  const context = Buffer.from(`${" ".repeat(64)}TLS 1.3, client CertificateVerify\0`);
  const signature = sign(null, Buffer.concat([context, sha256(...transcript)]), keyPem);
  transcript.push(sized("0f", 3, sized("0807", 2, signature)));
  transcript.push(sized("14", 3, hmac(expand(clientSecret, "finished"), sha256(...transcript))));
  const plain = Buffer.concat([...transcript.slice(ownFrom), Buffer.of(22)]);
  const header = sized("170303", 2, plain, Buffer.alloc(16)).subarray(0, 5);
  const cipher = createCipheriv("aes-128-gcm", ...keysOf(clientSecret, 0)).setAAD(header);
  socket.write(Buffer.concat([header, cipher.update(plain), cipher.final(), cipher.getAuthTag()]));

  let sequence = 0;
  for await (const record of records) if (open(dataSecret, sequence++, record).at(-1) === 23) return "data";
  return "closed";
}
