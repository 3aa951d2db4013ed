import type { Patch } from "./patch.ts";

/** A bug, the patches that undo its fix, and the scripted test that must then fail. */
export interface Regression {
  /** The wrong behaviour without the fix. No two rows have the same text. */
  readonly bug: string;
  /** Usually one patch. Independent parts of a fix get a row each. */
  readonly patches: readonly Patch[];
  /** A path from the repository's root, starting with `./`. */
  readonly testFile: string;
  /** A part of the test's name. */
  readonly testName: string;
  /** Set if the name may come from a table or a shared suite, so that the test file need not contain it. */
  readonly isNameGenerated?: true;
}
