/** `internal-label`, without the executable. */
import { labelMain } from "../../src/adapters/volumes/labels/label-child.ts";

process.exit(await labelMain());
