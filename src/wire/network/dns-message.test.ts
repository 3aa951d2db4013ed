import { expect, test } from "bun:test";
import { decode, encode, type OptAnswer, type Packet } from "dns-packet";
import { readQuestion } from "./dns-message.ts";

const question = { name: "web", type: "A" } as const;
const extension: OptAnswer = {
  type: "OPT",
  name: ".",
  udpPayloadSize: 4_096,
  extendedRcode: 0,
  ednsVersion: 1,
  flags: 0,
  flag_do: false,
  options: [],
};

/** Returns the error code for a packet, including the upper bits from the EDNS extension. */
function refusalOf(packet: Packet): number | undefined {
  const read = readQuestion(encode({ type: "query", id: 7, ...packet }));
  if (read?.kind !== "refusal") return undefined;
  const { id, flags = 0, additionals = [] } = decode(Buffer.from(read.answer));
  expect(id).toBe(7);
  const extended = additionals.find((one) => one.type === "OPT")?.extendedRcode ?? 0;
  return (flags & 15) | (extended << 4);
}

test("each kind of unsupported packet gets its response code", () => {
  expect(refusalOf({ questions: [question] })).toBeUndefined();
  expect(refusalOf({ questions: [] })).toBe(1);
  expect(refusalOf({ questions: [question, question] })).toBe(1);
  // A NOTIFY message (opcode 4).
  expect(refusalOf({ questions: [question], flags: 4 << 11 })).toBe(4);
  expect(refusalOf({ questions: [question], additionals: [extension] })).toBe(16);
});
