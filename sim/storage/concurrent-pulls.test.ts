/** Updates that ask one node for the same image at the same time. */
import { afterEach, expect, mock, spyOn, test } from "bun:test";
import { uncheckedImages } from "../../test/unchecked-images.ts";
import { LoadResolver } from "../../src/node/images/loaded/load-resolver.ts";
import { muster } from "./command-line.ts";
import { bootWorld, closeWorld, world } from "./harness.ts";

afterEach(() => mock.restore());
afterEach(closeWorld);

async function apply(image: string): Promise<void> {
  const file = ["a", "b"].map((name) => `name: ${name}\nimage: ${image}\nmounts: [${name}:/data]`);
  const { code, errors } = await muster("apply -f -", file.join("\n---\n"));
  expect(code, errors).toBe(0);
}

test("two updates to the same missing image stop no replica", async () => {
  using _unchecked = uncheckedImages();
  await bootWorld({ seed: 1, nodes: 1 });
  await apply("web");
  await world.run(15_000);
  // The lookups of the image end together, so that the requests overlap.
  const lookup = Promise.withResolvers<undefined>();
  spyOn(LoadResolver.prototype, "resolve").mockReturnValue(lookup.promise);
  await apply("web:typo");
  await world.run(100);
  lookup.resolve(undefined);
  await world.run(3_000);
  for (const name of ["a", "b"]) {
    const { out } = await muster(`events ${name}`);
    expect(out).not.toContain("releasing");
    expect(out).toContain("there is no image web:typo");
  }
  expect(world.running()).toHaveLength(2);
});
