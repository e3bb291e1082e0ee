// English texts for reading and organising mail.

export default {
  "app.title": "Mail",
  "common.cancel": "Cancel",
  "common.close": "Close",
  "common.dismiss": "Dismiss",
  "common.undo": "Undo",
  "common.retry": "Try again",
  "common.loading": "Loading…",
  "error.network": "The server cannot be reached. Try again in a moment.",
  "error.forbidden": "You do not have permission to do that.",
  "error.overQuota": "The mailbox is full. Delete some mail and empty the Trash.",
  "error.other": "That did not work: {reason}",
};
