"""Calls that meet other calls, or what those have left behind."""

from cluster import MIB, Case


class Races(Case):
    def test_dead_uploads_block_nothing_and_are_all_listed(self):
        begun = [self.s3.create_multipart_upload(Key="a")["UploadId"] for _ in range(130)]
        self.s3.put_object(Key="a", Body=bytes(MIB))
        pages = self.s3.pages("list_multipart_uploads", 50)
        self.assertEqual([upload["UploadId"] for page in pages for upload in page["Uploads"]], sorted(begun))
