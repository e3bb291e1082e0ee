import assert from "node:assert/strict";
import { test } from "node:test";

import { fieldsOfSearch, searchOfFields } from "../app/mail/search-fields.js";

const PLACES = ["", "anywhere", "Projects/Q3 review"];
const filled = (text) => Object.fromEntries(Object.entries(fieldsOfSearch(text, PLACES)).filter(([, value]) => value));

test("a search fills the form, and the form writes the same search", () => {
  const text = 'from:Bob from:Baker to:me subject:"floor plan" in:"Projects/Q3 review" after:2026-03-01 '
    + 'before:2026-04-01 has:attachment is:unread desk -to:sales "east wing"';
  assert.deepEqual(filled(text), {
    from: "Bob Baker", to: "me", subject: '"floor plan"', in: "Projects/Q3 review", after: "2026-03-01",
    before: "2026-04-01", hasAttachment: true, isUnread: true, words: 'desk -to:sales "east wing"',
  });
  assert.equal(searchOfFields(fieldsOfSearch(text, PLACES)), text);
});

test("what no field can express stays among the words", () => {
  for (const words of ["from:a OR from:b", "-(from:a to:b)", "in:nowhere after:2026-3-1 before:2026-02-30 is:read"]) {
    assert.deepEqual(filled(words), { words });
  }
});

test("what is typed into one field stays in it", () => {
  const fields = { ...fieldsOfSearch("", PLACES), from: 'a) OR "b', subject: '""', words: '"open' };
  assert.equal(searchOfFields(fields), 'from:"a)" from:OR from:b "open');
});
