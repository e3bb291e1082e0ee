// The JMAP objects that the webmail uses (RFC 8620, 8621 and 9425), with the properties that it reads.

export type Id = string;
export type Arguments = Record<string, unknown>;
/** A method's name and arguments. Its call id is its position in the request: "0", "1" and so on. */
export type Invocation = [name: string, args: Arguments];

export interface Session {
  username: string;
  accounts: Record<Id, { name: string; isPersonal: boolean; accountCapabilities: Record<string, any> }>;
  primaryAccounts: Record<string, Id>;
  capabilities: Record<string, any>;
  apiUrl: string;
  downloadUrl: string;
  uploadUrl: string;
  eventSourceUrl: string;
  state: string;
}

export interface Rights {
  mayReadItems: boolean;
  mayAddItems: boolean;
  mayRemoveItems: boolean;
  maySetSeen: boolean;
  maySetKeywords: boolean;
  mayCreateChild: boolean;
  mayRename: boolean;
  mayDelete: boolean;
}

export interface Mailbox {
  id: Id;
  name: string;
  parentId: Id | null;
  role: string | null;
  totalEmails: number;
  unreadEmails: number;
  myRights: Rights;
}

export interface EmailAddress {
  name: string | null;
  email: string;
}

export interface BodyPart {
  partId: string | null;
  blobId: Id;
  size: number;
  name: string | null;
  type: string;
  charset?: string | null;
  disposition: string | null;
  cid: string | null;
  "header:Content-Type"?: string | null;
}

/** The properties of an Email that change, and those that the server knows without reading the message. */
export interface EmailState {
  id: Id;
  threadId: Id;
  mailboxIds: Record<Id, boolean>;
  keywords: Record<string, boolean>;
}

/** What a row of the list shows. */
export interface EmailSummary extends EmailState {
  from: EmailAddress[] | null;
  to: EmailAddress[] | null;
  subject: string | null;
  preview: string;
  receivedAt: string;
  hasAttachment: boolean;
}

export interface Email extends EmailSummary {
  blobId: Id;
  size: number;
  cc: EmailAddress[] | null;
  bcc: EmailAddress[] | null;
  replyTo: EmailAddress[] | null;
  sentAt: string | null;
  attachments: BodyPart[];
  "header:List-Id:asText"?: string | null;
  "header:List-Unsubscribe:asURLs"?: string[] | null;
  "header:Disposition-Notification-To:asAddresses"?: EmailAddress[] | null;
}

export interface Identity {
  id: Id;
  name: string;
  email: string;
  replyTo: EmailAddress[] | null;
  bcc: EmailAddress[] | null;
  textSignature: string;
  htmlSignature: string;
}

export interface Thread {
  id: Id;
  emailIds: Id[];
}

export interface SearchSnippet {
  emailId: Id;
  subject: string | null;
  preview: string | null;
}

export interface Quota {
  resourceType: string;
  used: number;
  hardLimit: number;
}

export type Filter = Record<string, unknown>;

export interface SetError {
  type: string;
  description?: string | null;
}

export interface GetResponse<T> {
  state: string;
  list: T[];
  notFound: Id[];
}

export interface SetResponse {
  created?: Record<Id, { id: Id } & Record<string, any>> | null;
  updated?: Record<Id, unknown> | null;
  destroyed?: Id[] | null;
  notCreated?: Record<Id, SetError> | null;
  notUpdated?: Record<Id, SetError> | null;
  notDestroyed?: Record<Id, SetError> | null;
}

export interface QueryResponse {
  queryState: string;
  ids: Id[];
  position: number;
  total?: number;
  incomplete?: { pendingAttachments: number; outdatedIndex: number };
}
