/**
 * DNS messages (RFC 1035, 6891): parses a query, and encodes a response within the size limit.
 *
 * The dns-packet library does the encoding. That library is widely used and still maintained, although it has
 * needed no release since 2023. This file catches the library's exceptions for unreadable input, and rejects
 * invalid queries that the library accepts.
 */
import {
  decode,
  encode,
  encodingLength,
  type Answer,
  type OptAnswer,
  type Packet,
  type Question,
} from "dns-packet";

const responseCodes = {
  fine: 0,
  malformed: 1,
  failed: 2,
  noSuchName: 3,
  notImplemented: 4,
  refused: 5,
} as const;
export type ResponseCode = keyof typeof responseCodes;

export interface DnsQuestion {
  /** The queried name in its original case, without the trailing dot. */
  readonly name: string;
  /** The record type, such as `AAAA`, or `UNKNOWN_65` for a type that the library has no name for. */
  readonly type: string;
  readonly isInternet: boolean;
  /** The values to copy into the response. */
  readonly head: { readonly id: number; readonly isRecursionDesired: boolean; readonly question: Question };
  /**
   * The client's EDNS UDP payload size. If undefined, the limit is 512 bytes and the response has no OPT
   * record either.
   */
  readonly datagramBytes?: number;
}

export type DnsRecord = Exclude<Answer, OptAnswer>;

export interface DnsAnswer {
  readonly code: ResponseCode;
  readonly isTruncated?: boolean;
  readonly answers?: readonly DnsRecord[];
  /** The authority section, which names the zone if the name does not exist or has no record of the type. */
  readonly authorities?: readonly DnsRecord[];
  /** The additional section, which is dropped first if the response is too large. */
  readonly additionals?: readonly DnsRecord[];
}

/** The parsed question, or the error response to send. */
export type ReadPacket =
  | { readonly kind: "question"; readonly question: DnsQuestion }
  | { readonly kind: "refusal"; readonly answer: Uint8Array };

const headerBytes = 12;
/** Offset of ANCOUNT in the header. NSCOUNT and ARCOUNT follow it. */
const answerCountAt = 6;
const pointerToQuestion = Buffer.of(0xc0, headerBytes);
const plainDatagramBytes = 512;
/** The UDP payload size that avoids fragmentation on every link (DNS flag day 2020). */
const datagramBytesMax = 1_232;
const streamBytesMax = 65_535;

const ownOptRecord: OptAnswer = {
  type: "OPT",
  name: ".",
  udpPayloadSize: datagramBytesMax,
  extendedRcode: 0,
  ednsVersion: 0,
  flags: 0,
  flag_do: false,
  options: [],
};

const isResponse = 0x80;
const isAuthoritative = 1 << 10;
const truncatedFlag = 1 << 9;
const recursionDesired = 1 << 8;
const recursionAvailable = 1 << 7;

/** Parses a query. Returns undefined for a packet that must get no response. */
export function readQuestion(packet: Uint8Array): ReadPacket | undefined {
  const bytes = Buffer.from(packet.buffer, packet.byteOffset, packet.byteLength);
  // Never respond to a response, because that could loop forever.
  if (bytes.length < headerBytes || (bytes.readUInt8(2) & isResponse) !== 0) return undefined;
  if (((bytes.readUInt8(2) >> 3) & 15) !== 0) return errorResponse(bytes, "notImplemented");
  // A valid query has exactly one question, and no answer or authority records.
  if (bytes.readUInt16BE(4) !== 1 || bytes.readUInt32BE(6) !== 0) return errorResponse(bytes, "malformed");
  let decoded: Packet;
  try {
    decoded = decode(bytes);
  } catch {
    return errorResponse(bytes, "malformed");
  }
  const [question] = decoded.questions ?? [];
  if (question === undefined) return errorResponse(bytes, "malformed");
  const extension = decoded.additionals?.find((one) => one.type === "OPT");
  if (extension !== undefined && extension.ednsVersion > 0) return badVersionResponse(bytes, question);
  return {
    kind: "question",
    question: {
      name: question.name.replace(/\.$/, ""),
      type: question.type,
      isInternet: question.class === "IN",
      head: {
        id: bytes.readUInt16BE(0),
        isRecursionDesired: ((decoded.flags ?? 0) & recursionDesired) !== 0,
        question,
      },
      ...(extension === undefined
        ? {}
        : {
            datagramBytes: Math.min(Math.max(extension.udpPayloadSize, plainDatagramBytes), datagramBytesMax),
          }),
    },
  };
}

/** Encodes the same query for another name. */
export function withName({ head }: DnsQuestion, name: string): Uint8Array {
  const questions = [{ ...head.question, name }];
  return encode({ id: head.id, flags: recursionDesired, questions, additionals: [ownOptRecord] });
}

/** Parses another server's response. */
export function readAnswer(packet: Uint8Array): DnsAnswer {
  try {
    const { flags = 0, answers = [] } = decode(Buffer.from(packet));
    const code =
      (["fine", "noSuchName"] as const).find((one) => responseCodes[one] === (flags & 15)) ?? "failed";
    // The library decodes some records that it cannot encode.
    encode({ answers });
    return {
      code,
      answers: answers.filter((one) => one.type !== "OPT"),
      isTruncated: (flags & truncatedFlag) !== 0,
    };
  } catch {
    return { code: "failed" };
  }
}

/** Returns an error response with only a header, because the rest of the query could not be read. */
function errorResponse(packet: Buffer, code: ResponseCode): ReadPacket {
  return {
    kind: "refusal",
    answer: encode({ type: "response", id: packet.readUInt16BE(0), flags: responseCodes[code] }),
  };
}

/**
 * Returns a BADVERS response with the supported EDNS version. The upper bits of the BADVERS code are in the
 * OPT record (RFC 6891, 6.1.3).
 */
function badVersionResponse(packet: Buffer, question: Question): ReadPacket {
  const extension: OptAnswer = { ...ownOptRecord, extendedRcode: 1 };
  const id = packet.readUInt16BE(0);
  const answer = encode({ type: "response", id, questions: [question], additionals: [extension] });
  return { kind: "refusal", answer };
}

/**
 * Encodes a response with as many records as fit, in the given order, and sets the TC flag if answers were
 * dropped. Some clients do not retry over TCP, so a truncated response must still be usable.
 */
export function writeAnswer(question: DnsQuestion, answer: DnsAnswer, isStream: boolean): Uint8Array {
  const { head, datagramBytes } = question;
  const extensions = datagramBytes === undefined ? [] : [ownOptRecord];
  const sizeLimit = isStream ? streamBytesMax : (datagramBytes ?? plainDatagramBytes);
  let left = sizeLimit - encodingLength({ questions: [head.question], additionals: [...extensions] });
  const fitting = (records: readonly DnsRecord[] = []): readonly Buffer[] => {
    const written = records.map((record) => recordBytes(record, question));
    const end = written.findIndex(({ length }) => (left -= length) < 0);
    return end < 0 ? written : written.slice(0, end);
  };
  const answers = fitting(answer.answers);
  const sections = [
    answers,
    fitting(answer.authorities),
    [...fitting(answer.additionals), ...extensions.map(bytesOf)],
  ];
  const start = encode({
    type: "response",
    id: head.id,
    flags:
      isAuthoritative |
      recursionAvailable |
      (head.isRecursionDesired ? recursionDesired : 0) |
      (answer.isTruncated === true || answers.length < (answer.answers?.length ?? 0) ? truncatedFlag : 0) |
      responseCodes[answer.code],
    questions: [head.question],
  });
  sections.forEach(({ length }, index) => start.writeUInt16BE(length, answerCountAt + 2 * index));
  return Buffer.concat([start, ...sections.flat()]);
}

/**
 * Encodes a record. The library does no name compression, so a record for the queried name gets a pointer to
 * the question here (RFC 1035, 4.1.4).
 */
function recordBytes(record: DnsRecord, { name }: DnsQuestion): Buffer {
  if (record.name !== name) return bytesOf(record);
  // Encode with the root name, which is one byte, and replace that byte with the pointer.
  return Buffer.concat([pointerToQuestion, bytesOf({ ...record, name: "." }).subarray(1)]);
}

function bytesOf(record: Answer): Buffer {
  return encode({ answers: [record] }).subarray(headerBytes);
}
