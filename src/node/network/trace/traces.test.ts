import { expect, test } from "bun:test";
import { explainStep } from "./traces.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";

type Sides = Parameters<typeof explainStep>;

function deployment(namespace: string, name: string, allow?: readonly string[], isPrivate = false): Sides[1] {
  const spec = {
    ...omitUndefined({ allow }),
    ...(isPrivate ? { private: true as const } : {}),
  };
  return { namespace, name, spec };
}

test("a packet blocked by namespace rules is distinguished from one dropped by a firewall", () => {
  const refused = { nodeName: "n1", at: "way", passes: false, detail: "refused" } as const;
  const web = deployment("shop", "web");
  const placeOf = (...sides: Sides): string => explainStep(...sides).at;
  expect(explainStep(refused, web, deployment("data", "db"))).toMatchObject({
    at: "rules",
    advice: expect.stringContaining("add shop/web to the allow list of data/db"),
  });
  expect(placeOf(refused, web, deployment("data", "db", ["shop/*"]))).toBe("way");
  expect(placeOf(refused, web, deployment("shop", "db"))).toBe("way");
  expect(placeOf(refused, web, deployment("data", "db"), { open: ["data", "shop"] })).toBe("way");
  expect(placeOf(refused, web, deployment("data", "db"), { open: ["data"] })).toBe("rules");
  const hidden = deployment("shop", "db", ["shop/proxy"], true);
  expect(explainStep(refused, web, hidden, { open: ["shop"] })).toMatchObject({
    at: "rules",
    detail: "shop/db is private, and shop/web is not in its allow list",
  });
  expect(placeOf(refused, deployment("shop", "proxy"), hidden)).toBe("way");
  expect(placeOf(refused, hidden, hidden)).toBe("way");
  expect(placeOf(refused, undefined, deployment("data", "db"))).toBe("way");
  expect(placeOf({ ...refused, passes: true }, web, deployment("data", "db"))).toBe("way");
});

test("a trace judges a caller with allowed ports by the traced port", () => {
  const refused = { nodeName: "n1", at: "way", passes: false, detail: "refused" } as const;
  const allowPorts = [{ from: "shop/*", ports: [{ first: 53, last: 54, protocol: "udp" }] }] as const;
  const explain = (context: Sides[3]) =>
    explainStep(
      refused,
      deployment("shop", "web"),
      { namespace: "data", name: "db", spec: { allowPorts } },
      context,
    );
  const packet = { number: 54, protocol: "udp", wasSent: false } as const;
  expect(explain({})).toMatchObject({ passes: false, detail: "data/db allows shop/web only on 53-54/udp" });
  expect(explain({ packet })).toMatchObject({ at: "rules", passes: true });
  expect(explain({ packet: { ...packet, protocol: "tcp" } })).toMatchObject({ at: "rules", passes: false });
  expect(explain({ packet: { ...packet, wasSent: true } })).toEqual(refused);
});
