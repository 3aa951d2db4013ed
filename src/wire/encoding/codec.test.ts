import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import * as v from "valibot";
import { decode, decodeAs, encode } from "./codec.ts";
import { canonicalJson } from "../../model/canonical-json.ts";
import { deploymentIdOf, nodeIdOf, templateHashOf } from "./digest.ts";
import { depthMax } from "./msgpack-validation.ts";
import { WireError } from "./wire-error.ts";
import { singleContainer } from "../../model/deployment/template.ts";

function codeOf(run: () => unknown): string {
  try {
    run();
  } catch (error) {
    return error instanceof WireError ? error.code : `not a WireError: ${String(error)}`;
  }
  return "no error";
}

describe("codec", () => {
  test("round-trips every plain value", async () => {
    const key = fc.string().filter((text) => text !== "__proto__");
    const plain = fc.letrec((tie) => ({
      value: fc.oneof(
        { maxDepth: 4 },
        fc.constant(null),
        fc.boolean(),
        fc.integer(),
        fc.maxSafeInteger(),
        fc.double({ noNaN: true }).map((x) => (Object.is(x, -0) ? 0 : x)),
        fc.string({ unit: "binary" }),
        fc.uint8Array(),
        fc.array(tie("value"), { maxLength: 5 }),
        fc.dictionary(key, tie("value"), { maxKeys: 5, noNullPrototype: true }),
      ),
    })).value;
    await fc.assert(
      fc.property(plain, (value) => expect(decode(encode(value))).toEqual(value)),
      { numRuns: 500 },
    );
  });

  test.each([0, 58, 59, 61, 62, 70_000])("keeps byte order marks before %d characters", (length) => {
    for (const marks of ["\ufeff", "\ufeff\ufeff"]) {
      const text = marks + "x".repeat(length);
      const plain = { [text]: [text, null], bytes: new TextEncoder().encode(text) };
      const encoded = encode([plain, new Set([text]), new Map([["a", text]])]);
      expect(decode(encoded)).toEqual([plain, [text], { a: text }]);
    }
  });

  test("decodes a stored long string without its first byte order mark", () => {
    const text = "x".repeat(62);
    expect(decode(Buffer.concat([Buffer.of(0xd9, 65), Buffer.from(`\ufeff${text}`)]))).toBe(text);
  });

  test("decodes bytes as a Uint8Array that does not alias the message", () => {
    const message = encode({ bytes: new Uint8Array([1, 2, 3]) });
    const { bytes } = v.parse(v.object({ bytes: v.instance(Uint8Array) }), decode(Buffer.from(message)));
    expect(bytes.constructor).toBe(Uint8Array);
    message.fill(0);
    expect([...bytes]).toEqual([1, 2, 3]);
  });

  test("keeps undefined members, and turns a Map with string keys into an object", () => {
    expect(decode(encode({ a: undefined, b: new Map([["c", 1]]) }))).toEqual({ a: undefined, b: { c: 1 } });
  });

  test("refuses to encode anything but plain data", () => {
    for (const value of [new Date(0), new Map([[1, 2]]), 2n ** 70n, Symbol("a")])
      expect(codeOf(() => encode(value))).toBe("unencodable");
  });

  test("decodes arbitrary bytes to plain data or rejects them as malformed", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
        expect(["no error", "malformed"]).toContain(codeOf(() => decode(bytes)));
      }),
      { numRuns: 20_000 },
    );
  });

  test("rejects lengths beyond the input and excessive nesting", () => {
    expect(codeOf(() => decode(new Uint8Array([0xdd, 0xff, 0xff, 0xff, 0xff, 0])))).toBe("malformed");
    expect(codeOf(() => decode(new Uint8Array([0xc6, 0xff, 0xff, 0xff, 0xff, 0])))).toBe("malformed");
    expect(codeOf(() => decode(new Uint8Array(100_000).fill(0x91)))).toBe("malformed");
    const deep = (levels: number): Uint8Array => new Uint8Array([...new Uint8Array(levels).fill(0x91), 0xc0]);
    expect(codeOf(() => decode(deep(depthMax)))).toBe("no error");
    expect(codeOf(() => decode(deep(depthMax + 1)))).toBe("malformed");
  });

  test("names the field in a schema mismatch", () => {
    const schema = v.object({ term: v.number(), inner: v.object({ vote: v.string() }) });
    expect(decodeAs(schema, encode({ term: 1, inner: { vote: "a" } }))).toEqual({
      term: 1,
      inner: { vote: "a" },
    });
    expect(() => decodeAs(schema, encode({ term: 1, inner: { vote: 2 } }))).toThrow(/inner\.vote/);
    expect(codeOf(() => decodeAs(schema, encode(7)))).toBe("mismatch");
  });
});

describe("digest", () => {
  test("canonical JSON ignores the order of fields and drops undefined", () => {
    expect(canonicalJson({ b: 1, a: { d: [1, "x", null], c: true }, e: undefined, 10: 0, 9: 0 })).toBe(
      '{"10":0,"9":0,"a":{"c":true,"d":[1,"x",null]},"b":1}',
    );
    const hashOf = (fields: object): string =>
      templateHashOf({ ...singleContainer({ image: "a" }), ...fields });
    expect(hashOf({ a: 1, b: [{ c: 1, d: 2 }] })).toBe(hashOf({ b: [{ d: 2, c: 1 }], a: 1 }));
    expect(hashOf({ a: 1 })).not.toBe(hashOf({ a: 2 }));
  });

  test("ids are the first 128 bits of SHA-256", () => {
    // printf 'default\0web' | sha256sum
    expect(deploymentIdOf("default", "web")).toBe("f3d25cb3ba19e643ef6753339aaf7f8b");
    expect(deploymentIdOf("a", "bc")).not.toBe(deploymentIdOf("ab", "c"));
    // SHA-256 of 32 zero bytes.
    expect(nodeIdOf(new Uint8Array(32))).toBe("66687aadf862bd776c8fc18b8e9f8e20");
  });
});
