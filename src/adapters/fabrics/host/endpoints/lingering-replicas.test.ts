import { expect, test } from "bun:test";
import { LingeringReplicas } from "./lingering-replicas.ts";

test("replicas expire after an hour, or after two minutes if 256 services were removed after theirs", () => {
  let now = 0;
  const lingering = new LingeringReplicas({ clock: { now: () => now } });
  for (let at = 0; at < 258; at++)
    lingering.update(`d${at}`, [{ replica: 0, node: "n1", ipv4: "10.0.0.2", ipv6: `fd00::${at}` }], []);
  const expiredAt = (ms: number) => {
    now = ms;
    return lingering.expire(new Set(["d0"]));
  };
  expect([119_999, 120_000, 3_599_999].map(expiredAt)).toEqual([[], ["d1"], []]);
  expect(expiredAt(3_600_000)).toHaveLength(257);
  expect(lingering.all()).toEqual([]);
});
