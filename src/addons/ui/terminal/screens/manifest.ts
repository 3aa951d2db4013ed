/** Renders the manifest of a deployment. */
import { sealedPrefix } from "../../../../model/container/secret-file.ts";
import type { DeploymentSpec } from "../../../../model/deployment/spec.ts";
import { withheld, withheldSpec } from "../../../../model/permissions/redaction.ts";
import { bad, bold, dim, hardWrap, span, type Line } from "../line.ts";
import type { Manifest, State, Target } from "../state.ts";
import type { Sheet } from "./sheets.ts";

const sealedValue = new RegExp(`${sealedPrefix}[\\w-]+`, "g");

/**
 * Returns the manifest in both forms. The page opens with the redacted form, because variables and commands
 * often hold passwords, and other people may see the screen.
 */
export function manifestOf(
  { label, specTag }: Pick<Target, "label"> & Pick<Manifest, "specTag">,
  spec: DeploymentSpec,
  yamlOf: (spec: DeploymentSpec) => string,
): Manifest {
  const linesOf = (shown: DeploymentSpec): readonly string[] =>
    yamlOf(shown).replaceAll(withheld, "(hidden)").replace(sealedValue, "(secret)").trimEnd().split("\n");
  return { label, specTag, redacted: linesOf(withheldSpec(spec)), full: linesOf(spec), isRevealed: false };
}

export function manifestSheet({ manifest, fleet }: State, columns: number): Sheet {
  if (manifest === undefined) return { head: [], lines: [] };
  const { label, specTag, isRevealed, full, redacted } = manifest;
  const row = fleet.viewModel.rows.find((one) => one.label === label);
  const warning =
    row === undefined ? "  ! deleted" : row.is?.specTag === specTag ? "" : "  ! outdated; press y to reload";
  return {
    head: [[bold(label), dim("  manifest"), bad(warning)]],
    lines: wrapped(isRevealed ? full : redacted, columns),
  };
}

/** A manifest can hold large files, which would be slow to wrap for every frame. */
const wrapCache = new WeakMap<
  readonly string[],
  { readonly columns: number; readonly lines: readonly Line[] }
>();

function wrapped(texts: readonly string[], columns: number): readonly Line[] {
  const cached = wrapCache.get(texts);
  if (cached?.columns === columns) return cached.lines;
  const lines = texts.flatMap((text) => hardWrap([span(text)], columns));
  wrapCache.set(texts, { columns, lines });
  return lines;
}
