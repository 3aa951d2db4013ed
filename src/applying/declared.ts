/** What is applied in one go, and which applications it is all of. */
import type { Declaration } from "../model/declaration.ts";
import { deploymentName } from "../model/spec.ts";
import type { Composed } from "../manifest/compose/compose.ts";
import { OpenQuestion, unusable } from "./failures.ts";
import type { Key } from "./kind.ts";
import type { Coverage } from "./unread.ts";

export interface Declared {
  readonly declarations: readonly Declaration[];
  /**
   * Applications that the declarations are all of, as `NAMESPACE/NAME`: only of these is anything left over.
   * A declaration that names an application is a part of it, and says nothing of the other parts.
   */
  readonly whole?: ReadonlySet<string>;
  /** Parts of these applications that are not declared this time, and stay as they are. */
  readonly kept?: readonly Key[];
  /** What Compose files say besides, with the notes of their reading. Their services are among the declarations. */
  readonly composed?: Composed;
  /** In place of `composed.routed`, for the services of several Compose projects. */
  readonly routed?: Composed["routed"];
  /** Which files were read, and where others may lie. Nothing is pruned that one of the others may declare. */
  readonly coverage?: Coverage;
}

/** The declarations as all parts of an application; a Compose project stays one of its own. Throws CommandFailure. */
export function asApplication(declared: Declared, application: string): Declared {
  const services = new Set<Declaration["spec"]>(declared.composed?.specs);
  const parts = declared.declarations.map(({ spec }) => spec).filter((spec) => !services.has(spec));
  const other = parts.find((spec) => (spec.application ?? application) !== application);
  if (other !== undefined)
    throw unusable(
      `${deploymentName(other)} says that it is a part of ${other.application}, and not of ${application}`,
      "apply the files of one application at a time",
    );
  const asPart = <D extends Declaration>(one: D): D => ({ ...one, spec: { ...one.spec, application } });
  return {
    ...declared,
    declarations: declared.declarations.map((one) => (services.has(one.spec) ? one : asPart(one))),
    whole: new Set([
      ...parts.map(({ namespace }) => `${namespace}/${application}`),
      ...(declared.whole ?? []),
    ]),
  };
}

/** Throws OpenQuestion where nothing says what all of the application is. */
export function refuseBlindPrune({ declarations, whole = new Set() }: Declared): void {
  if (whole.size > 0) return;
  const application = declarations.map(({ spec }) => spec.application).find((name) => name !== undefined);
  throw new OpenQuestion({ kind: "is-whole", application });
}
