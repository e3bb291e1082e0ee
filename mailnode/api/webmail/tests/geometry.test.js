import assert from "node:assert/strict";
import { test } from "node:test";

import { MAX_HEIGHT_PX, geometry } from "../app/views/geometry.js";

const [ROW, VIEWPORT] = [80, 700];

test("a list that fits scrolls pixel for pixel", () => {
  const { height, toOffset, toScrollTop } = geometry(20_000 * ROW, VIEWPORT);
  assert.deepEqual([height, toOffset(1_234_567), toScrollTop(1_234_567)], [20_000 * ROW, 1_234_567, 1_234_567]);
});

test("every row of a million can be reached, and both ends scroll pixel for pixel", () => {
  const full = 1_000_000 * ROW;
  const { height, toOffset, toScrollTop } = geometry(full, VIEWPORT);
  assert.equal(height, MAX_HEIGHT_PX);
  assert.equal(toOffset(8000), 8000);
  assert.equal(toOffset(height - VIEWPORT - 8000), full - VIEWPORT - 8000);
  for (let offset = 0; offset <= full - VIEWPORT; offset += 997 * ROW) {
    assert.ok(Math.abs(toOffset(Math.round(toScrollTop(offset))) - offset) < ROW / 2, `${offset}`);
  }
});
