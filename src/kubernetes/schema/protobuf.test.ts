import { expect, test } from "bun:test";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import * as fc from "fast-check";
import { rounds } from "../../../test/rounds.ts";
import { decodeProtobuf, ProtobufError, protobufValuesMax } from "./protobuf.ts";
import { fieldsOf } from "./type-table.ts";
import table from "./types.json" with { type: "json" };
import { validateObject } from "./validate.ts";

interface Message {
  readonly [number: number]: number | string | Uint8Array | Message;
}

function encode(message: Message | string | Uint8Array): Uint8Array {
  if (typeof message === "string" || message instanceof Uint8Array) return Buffer.from(message);
  const writer = new BinaryWriter();
  for (const [number, value] of Object.entries(message)) {
    if (typeof value === "number") writer.tag(Number(number), WireType.Varint).int64(value);
    else writer.tag(Number(number), WireType.LengthDelimited).bytes(encode(value));
  }
  return writer.finish();
}

function body(apiVersion: string, kind: string, object: Message | Uint8Array): Buffer {
  return Buffer.concat([encode("k8s\0"), encode({ 1: { 1: apiVersion, 2: kind }, 2: object })]);
}

const pod = body("v1", "Pod", {
  1: { 1: "web", 3: "", 8: { 1: 60 }, 11: { 1: "__proto__", 2: "a" } },
  2: { 1: { 1: "data", 2: { 2: {} } }, 4: 0, 11: 0, 14: { 4: Uint8Array.of(1, 2) }, 999: "new" },
});

test("decoding inlines nested messages, and keeps a zero only in a pointer field", () => {
  expect(decodeProtobuf(pod)).toEqual({
    apiVersion: "v1",
    kind: "Pod",
    metadata: { name: "web", creationTimestamp: "1970-01-01T00:01:00Z", labels: { ["__proto__"]: "a" } },
    spec: {
      volumes: [{ name: "data", emptyDir: {} }],
      terminationGracePeriodSeconds: 0,
      securityContext: { supplementalGroups: [1, 2] },
    },
  });
});

test("DeleteOptions are decoded in any API version", () => {
  expect(decodeProtobuf(body("apps/v1", "DeleteOptions", { 5: "All" }))).toMatchObject({ dryRun: ["All"] });
});

test("a body with too many values is refused", () => {
  const containers = Buffer.alloc(2 * protobufValuesMax, encode({ 2: {} }));
  expect(() => decodeProtobuf(body("v1", "Pod", { 2: containers }))).toThrow("at most 100000 values");
});

test("the type table bounds the decoder's recursion", () => {
  const depth = (type: string): number =>
    Math.max(0, ...[...(fieldsOf(type)?.values() ?? [])].map((field) => 1 + depth(field.type)));
  expect(Math.max(...Object.values(table.kinds).map(depth))).toBeLessThan(20);
});

test("a damaged body gives a ProtobufError, or a value that validation can judge", async () => {
  const spliced = fc
    .tuple(fc.nat(pod.length), fc.uint8Array({ maxLength: 3 }), fc.nat(3))
    .map(([at, bytes, removed]) => Buffer.concat([pod.subarray(0, at), bytes, pod.subarray(at + removed)]));
  const truncated = fc.nat(pod.length).map((length) => pod.subarray(0, length));
  const random = fc.uint8Array().map((bytes) => body("v1", "Pod", { 2: bytes }));
  const property = fc.property(fc.oneof(spliced, truncated, random), (bytes) => {
    try {
      validateObject(decodeProtobuf(bytes), {});
    } catch (error) {
      expect(error).toBeInstanceOf(ProtobufError);
    }
  });
  await fc.assert(property, { numRuns: rounds(2_000, 50_000) });
});
