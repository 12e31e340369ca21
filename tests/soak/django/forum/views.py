"""The forum's pages. Each topic's `posts_count` equals the number of its posts after every transaction."""

from django.contrib.auth.models import User
from django.db import transaction
from django.db.models import Count
from django.http import JsonResponse
from django.urls import path
from django.utils import timezone

from forum.models import Post, Topic

POSTS_KEPT = 50


@transaction.atomic
def add_post(request):
    author, _ = User.objects.update_or_create(username=request.POST["author"], defaults={"last_login": timezone.now()})
    topic, _ = Topic.objects.select_for_update().get_or_create(name=request.POST["topic"])
    post = topic.post_set.create(author=author, body=request.POST["body"])
    expired = list(topic.post_set.order_by("-id").values_list("id", flat=True)[POSTS_KEPT:])
    deleted_count, _ = Post.objects.filter(id__in=expired).delete()
    topic.posts_count += 1 - deleted_count
    topic.save()
    return JsonResponse({"id": post.id})


def list_topics(request):
    topics = Topic.objects.using("reader").annotate(counted=Count("post"))
    newest = Post.objects.using("reader").select_related("author").order_by("-id")[:3]
    return JsonResponse(
        {
            "miscounted": [topic.name for topic in topics if topic.counted != topic.posts_count],
            "newest": [f"{post.author}: {post.body[:40]}" for post in newest],
        }
    )


urlpatterns = [path("posts", add_post), path("topics", list_topics)]
