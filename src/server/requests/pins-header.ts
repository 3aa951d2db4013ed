/**
 * The Muster-Pins header, which gives the digests for the image tags in a write. Pins are not part of the
 * spec, so a spec stays the same when its tags resolve to other images.
 */
import { isTag, pinsField, type Pin } from "../../model/images/pin.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { parseJson } from "../../wire/encoding/json.ts";
import { pinsSchema } from "../../wire/schemas/domain.ts";
import type { HeaderDoc } from "../http/endpoint.ts";

export const pinsHeader: HeaderDoc = {
  name: "Muster-Pins",
  description:
    "The current digests of the spec's tags, as a JSON list like the `pins` of a deployment. A different image for the same spec creates a new version.",
};

export function pinsOf(headers: Headers): { readonly pins?: readonly Pin[] } {
  const text = headers.get("muster-pins");
  if (text === null) return {};
  const pins = parseJson(pinsSchema, text);
  if (pins?.every(({ image }) => isTag(image)) === true) return pinsField(pins);
  throw new ProblemError({
    code: "invalid-request",
    message:
      'Muster-Pins must be a list such as [{"image": "app:1", "digest": "sha256:...", "origin": "registry"}]',
  });
}
