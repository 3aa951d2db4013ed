import { expect, test } from "bun:test";
import {
  servfailFor,
  framed,
  transactionIdOf,
  isResponseTo,
  isFailure,
  unframed,
  withTransactionId,
} from "./dns-header.ts";

const question = Uint8Array.of(1, 2, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 1);

test("framed packets are recovered wherever the stream is split", () => {
  const packets = [question, Uint8Array.of(), withTransactionId(question, 0xfffe)];
  const stream = Buffer.concat(packets.map(framed));
  for (let cut = 0; cut <= stream.length; cut += 1) {
    const first = unframed(stream.subarray(0, cut));
    const second = unframed(Buffer.concat([first.rest, stream.subarray(cut)]));
    expect([...first.packets, ...second.packets].map((one) => [...one])).toEqual(
      packets.map((one) => [...one]),
    );
    expect(second.rest).toHaveLength(0);
  }
});

test("a SERVFAIL response matches only the transaction ID of its query", () => {
  const answer = servfailFor(question);
  expect(transactionIdOf(answer)).toBe(0x0102);
  expect([
    isResponseTo(answer, 0x0102),
    isResponseTo(answer, 0x0103),
    isResponseTo(question, 0x0102),
  ]).toEqual([true, false, false]);
  expect([isFailure(answer), isFailure(question)]).toEqual([true, false]);
});
